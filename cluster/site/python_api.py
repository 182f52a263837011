"""Describes the Python package, from its signatures and docstrings.

It parses the package instead of importing it, so the site does not need the package's dependencies.
"""

import ast

from cluster.site.markup import ROOT, code_block, paragraphs

PACKAGE = ROOT / "Clients/python/sfmedir"
COLUMNS = 80


def reference():
    """Yields the blocks of the page: the exported functions, and then the classes."""
    modules = [ast.parse(path.read_text()) for path in sorted(PACKAGE.glob("*.py"))]
    statements = [statement for module in modules for statement in module.body]
    assignments = {ast.unparse(statement.targets[0]): statement.value
                   for statement in statements if isinstance(statement, ast.Assign)}
    names = ast.literal_eval(assignments["__all__"])
    exported = [statement for name in names for statement in statements
                if getattr(statement, "name", None) == name]
    for definition in sorted(exported, key=lambda one: isinstance(one, ast.ClassDef)):
        yield f"## sfmedir.{definition.name}"
        yield from _description(definition)
        for method in definition.body:
            if isinstance(method, ast.FunctionDef) and not method.name.startswith("_"):
                yield f"### {definition.name}.{method.name}"
                yield from _description(method)
    yield "## Types of arguments"
    yield code_block("\n".join(
        f"{name} = {ast.unparse(assignments[name])}" for name in ("Named", "Place")), "python")


def _description(definition):
    is_class = isinstance(definition, ast.ClassDef)
    yield code_block(_class(definition) if is_class else _signature(definition), "python")
    yield from paragraphs(ast.get_docstring(definition) or "")


def _class(definition):
    bases = ", ".join(map(ast.unparse, definition.bases))
    fields = [f"    {ast.unparse(field)}" for field in definition.body
              if isinstance(field, ast.AnnAssign) and not field.target.id.startswith("_")]
    return "\n".join([f"class {definition.name}" + (f"({bases})" if bases else ""), *fields])


def _signature(function):
    arguments = function.args
    defaults = [None] * (len(arguments.args) - len(arguments.defaults)) + arguments.defaults
    parts = [_argument(*pair) for pair in zip(arguments.args, defaults) if pair[0].arg != "self"]
    if arguments.vararg or arguments.kwonlyargs:
        parts.append("*" + (ast.unparse(arguments.vararg) if arguments.vararg else ""))
    parts += map(_argument, arguments.kwonlyargs, arguments.kw_defaults)
    if arguments.kwarg:
        parts.append(f"**{ast.unparse(arguments.kwarg)}")
    # The name of the result has neither quotes nor its private module.
    result = ast.unparse(function.returns).strip("'").removeprefix("_volume.")
    line = f"{function.name}({', '.join(parts)}) -> {result}"
    if len(line) <= COLUMNS:
        return line
    return "\n".join([f"{function.name}(", *(f"    {part}," for part in parts), f") -> {result}"])


def _argument(argument, default):
    return ast.unparse(argument) + (f" = {ast.unparse(default)}" if default else "")
