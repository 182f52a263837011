"""The figures of the steps, and their table."""

VERDICTS = {True: "ok", False: "MISSED", None: ""}


def figure(name, value, goal="", is_met=None):
    """A figure without a goal only informs."""
    return {"name": name, "value": value, "goal": goal, "met": is_met}


def at_most(name, value, limit):
    return figure(name, value, f"<= {text(limit)}", value <= limit)


def at_least(name, value, limit):
    return figure(name, value, f">= {text(limit)}", value >= limit)


def exactly(name, value, wanted):
    return figure(name, value, text(wanted), value == wanted)


def text(value):
    if isinstance(value, float):
        return f"{value:.2e}" if 0 < abs(value) < 1e-4 else f"{value:.{3 + (abs(value) < 1)}f}"
    if isinstance(value, (list, tuple)):
        return ", ".join(map(text, value))
    return f"{value:,}" if isinstance(value, int) else value


def table(figures):
    rows = [("WHAT", "FIGURE", "GOAL", "VERDICT")]
    rows += [(one["name"], text(one["value"]), one["goal"], VERDICTS[one["met"]])
             for one in figures]
    widths = [max(map(len, column)) for column in zip(*rows)]
    return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)
