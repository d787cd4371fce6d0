// Ranks the site's search results. Sphinx scores a page by its best single word, so most pages tie on a query of several
// words. This adds points for the share of the query that one heading contains. `tools/site_check.py` tests it.
var Scorer = {
  // Sphinx's default weights, which a custom scorer must repeat.
  objNameMatch: 11,
  objPartialMatch: 6,
  objPrio: { 0: 15, 1: 5, 2: -5 },
  objPrioDefault: 0,
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,

  headingBonus: 20,
  pageTitleBonus: 5,
  manualBonus: 3, // guides and references come before studies and contributors' pages

  score([page, , , , score, , kind]) {
    if (kind === "object") return score;
    const stemmer = new Stemmer();
    const stems = (text) => splitQuery(text.toLowerCase()).map((word) => stemmer.stemWord(word));
    const query = stems(new URLSearchParams(location.search).get("q"));
    const pageIndex = Search._index.docnames.indexOf(page);
    const matchedShare = (heading) => {
      const words = stems(heading);
      return query.filter((word) => words.includes(word)).length / Math.max(query.length, 1);
    };
    const shares = Object.entries(Search._index.alltitles)
      .filter(([, places]) => places.some(([index]) => index === pageIndex))
      .map(([heading]) => matchedShare(heading));
    score += Scorer.headingBonus * Math.max(0, ...shares);
    score += Scorer.pageTitleBonus * matchedShare(Search._index.titles[pageIndex]);
    const isManual = page.startsWith("docs/") && !page.startsWith("docs/studies/");
    return score + (isManual ? Scorer.manualBonus : 0);
  },
};
