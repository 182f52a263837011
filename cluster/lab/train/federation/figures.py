"""Prints the figures of the tests."""


def figure(name, value):
    """Prints the value, and returns it."""
    print(f"  {name}: {text(value)}", flush=True)
    return value


def text(value):
    if isinstance(value, float):
        return f"{value:.2e}" if 0 < abs(value) < 1e-4 else f"{value:.{3 + (abs(value) < 1)}f}"
    if isinstance(value, (list, tuple)):
        return ", ".join(map(text, value))
    return f"{value:,}" if isinstance(value, int) else value
