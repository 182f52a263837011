"""Collects the server's answers to the queries of one search."""

from typing import Any

from sfmedir._http import Error

WARNINGS = {
    "incomplete": "searches have not compared all cases",
    "encoder_failed": "searches are less accurate, because the encoder has failed",
    "example_ignored": "searches have ignored an example that is not available",
    "only_noise": "queries show only noise",
    "middle_tile": "queries are mosaics, of which only the middle tile was compared",
    "groups_pending": "lists have no groups, because the search is still learning",
}
# The keys of an answer that `attrs` has for each query.
FACTS = ["findings", "not_compared", "encoder"]


class Answers:
    """The results of all queries, and what the server has said about each."""

    def __init__(self) -> None:
        self.rows: list[dict[str, Any]] = []
        self.problems: dict[str, str] = {}
        self.remarks: dict[str, list[str]] = {}
        self.facts: dict[str, dict[str, Any]] = {key: {} for key in FACTS}
        self.uncompared = 0

    def add(self, query: str, answer: dict[str, Any]) -> None:
        self.rows += [{"query": query} | result for result in answer["results"]]
        if "problem" in answer:
            self.problems[query] = answer["problem"]["detail"]
        if answer.get("remarks"):
            self.remarks[query] = answer["remarks"]
        self.uncompared = max(self.uncompared, answer.get("uncompared_series", 0))
        for key in self.facts.keys() & answer.keys():
            self.facts[key][query] = answer[key]

    def require_any(self, queries: int) -> None:
        """Raises the first problem if all queries have failed."""
        if self.problems and len(self.problems) == queries:
            raise Error(": ".join(next(iter(self.problems.items()))), 400)

    def warnings(self) -> dict[str, dict[str, str]]:
        """For the text of each warning, the queries that it concerns, each with its detail."""
        return {"queries have failed": self.problems} | {
            text: {
                query: "see attrs['remarks']"
                for query, remarks in self.remarks.items()
                if remark in remarks
            }
            for remark, text in WARNINGS.items()
        }
