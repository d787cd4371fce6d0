"""Text-to-SQL: the model can try queries, and then answers with one.

Each episode has its own in-memory database. The answer is graded by executing it.
"""

import random
import re
import sqlite3
from collections import Counter
from contextlib import closing

from minrl import Problem, ToolError, Verdict

MAX_STEPS = 100_000  # of SQLite's virtual machine, so the limit is repeatable
MAX_VALUE_BYTES = 1000
MAX_RESULT_CHARACTERS = 100
FUNCTIONS = {"avg", "count", "like", "lower", "max", "min", "round", "sum", "upper"}

TABLE = "staff(id, city, age, salary)"
TRAIN_CITIES = ("Berlin", "Cairo", "Delhi", "Lima", "London", "Paris", "Rome", "Tokyo")
HELDOUT_CITIES = ("Madrid", "Sydney")
QUESTIONS = {
    "How many people work in {}?": "COUNT(*)",
    "What is the highest salary in {}?": "MAX(salary)",
    "What is the total salary in {}?": "SUM(salary)",
    "What is the average age in {}?": "AVG(age)",
}

# Keep the space after each call. Without it, the model would write "][" as one token.
PROMPT = """The table is {table}. Try a query, then answer with it.

Question: What is the lowest age in Oslo?
[run_sql("SELECT MIN(age) FROM staff WHERE city = 'Oslo'")] [[(23,)]]
<answer>SELECT MIN(age) FROM staff WHERE city = 'Oslo'</answer>

Question: What is the average salary in Seoul?
[run_sql("SELECT AVG(salary) FROM staff WHERE city = 'Seoul'")] [[(5120.5,)]]
<answer>SELECT AVG(salary) FROM staff WHERE city = 'Seoul'</answer>

Question: {question}
"""


def open_database(seed):
    """Returns a read-only database with random rows."""
    rng = random.Random(seed)
    cities = rng.choices(TRAIN_CITIES + HELDOUT_CITIES, k=200)
    database = sqlite3.connect(":memory:", cached_statements=0)
    database.execute(f"CREATE TABLE {TABLE}")
    for number, city in enumerate(cities):
        row = number, city, rng.randrange(20, 65), rng.randrange(2000, 9000)
        database.execute("INSERT INTO staff VALUES (?, ?, ?, ?)", row)
    database.commit()
    database.set_authorizer(allow_only_reads)
    database.set_progress_handler(lambda: True, MAX_STEPS)  # True interrupts a query
    database.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, MAX_VALUE_BYTES)
    return database


def allow_only_reads(action, _table, name, *_):
    is_read = action in (sqlite3.SQLITE_SELECT, sqlite3.SQLITE_READ)
    is_known_function = action == sqlite3.SQLITE_FUNCTION and name in FUNCTIONS
    return sqlite3.SQLITE_OK if is_read or is_known_function else sqlite3.SQLITE_DENY


def fetch_rows(database, query):
    try:
        return database.execute(query).fetchall()
    except (sqlite3.Error, UnicodeError) as error:
        raise ToolError(str(error)) from error


def run_sql(query: str, episode) -> str:
    """Runs a query, and returns its rows.

    Args:
        query: One SELECT statement.
    """
    text = str(fetch_rows(episode.state["database"], query))
    if len(text) > MAX_RESULT_CHARACTERS:
        return text[:MAX_RESULT_CHARACTERS] + "..."
    return text


class TextToSQL:
    tools = (run_sql,)
    stops = (")]", "</answer>")

    def train(self):
        return list(build_problems(TRAIN_CITIES))

    def heldout(self):
        return list(build_problems(HELDOUT_CITIES))

    def start_episode(self, episode):
        episode.state["database"] = open_database(seed=0)

    def close_episode(self, episode):
        episode.state.pop("database").close()

    def verify(self, problem, response, episode):
        answer = re.search(r"<answer>(.*?)</answer>", response, re.DOTALL)
        if answer is None:
            return Verdict.unparsable
        # The second database has other rows. A copied result, "SELECT 23", fails there.
        with closing(open_database(seed=1)) as unseen:
            for database in (episode.state["database"], unseen):
                try:
                    rows = fetch_rows(database, answer[1])
                except ToolError:
                    return Verdict.unparsable
                if Counter(rows) != Counter(fetch_rows(database, problem.answer)):
                    return Verdict.wrong
        return Verdict.correct


def build_problems(cities):
    for city in cities:
        for question, column in QUESTIONS.items():
            yield Problem(
                id=f"{city} {column}",
                prompt=PROMPT.format(table=TABLE, question=question.format(city)),
                answer=f"SELECT {column} FROM staff WHERE city = '{city}'",
                split_set="staff",
                difficulty="one_table",
                chat=False,
            )
