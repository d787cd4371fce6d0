/** A table of the result's columns, with the mean of each variant and its difference from the baseline. */

import { breakable, h, table } from "./dom.js";

/** `columns` are some of those in the document "summary". Variants that train for other steps come last. */
export function measures({ rows, against, legend: notation }, columns) {
  if (!columns.length) return [];
  const withEffects = (column) => Object.values(column.cells).some((cell) => cell.text);
  const head = columns.flatMap((column) => [
    h("span", { title: column.name }, column.heading),
    ...(withEffects(column) ? [h("small", {}, column.unit || "difference")] : []),
  ]);
  const cells = (row) => columns.flatMap((column) => [column.cells[row.variant].mean, ...(withEffects(column) ? [h("span", { class: "effect" }, column.cells[row.variant].text)] : [])]);
  const name = (row) => h("span", {}, breakable(row.name), row.length ? h("small", { title: row.length }, " (other length)") : "");
  const body = [...Map.groupBy(rows, (row) => row.length).values()].flat().map((row) => [name(row), ...cells(row)]);
  const legend = columns.some(withEffects) ? `Each mean is followed by its difference from ${rows.find((row) => row.variant === against)?.name ?? against}.` : "";
  return [table(["variant", ...head], body, head.map((_, at) => at + 1)), h("p", { class: "key faint" }, legend, columns.some((column) => column.role !== "other") ? ` ${notation}` : "")];
}
