"""Checks that the guides have the headings whose commands other checks run, and one generator.

Most of those checks need root and hours, and some need other packages. So this file does not import
them, but finds the calls of `script` in their source.
"""

import ast

import pytest

from cluster.lab.harness import ROOT
from cluster.lab.machines.guide import script
from cluster.site import http_api

pytestmark = pytest.mark.short


def nodes(path):
    return ast.walk(ast.parse(path.read_text()))


def strings(expression, path):
    """Returns the strings that an expression in this file can stand for."""
    match expression:
        case ast.Constant(value=str(text)):
            return [text]
        case ast.List(elts=items) | ast.Tuple(elts=items):
            return [text for item in items for text in strings(item, path)]
        case ast.BinOp(left=ast.Name(id="ROOT"), op=ast.Div(), right=relative_path):
            return strings(relative_path, path)
        case ast.Name(id=name):
            return strings_of_variable(name, path)
    pytest.fail(f"{path}:{expression.lineno}: give script() a literal, or a variable that has one")


def strings_of_variable(name, path):
    """Follows a variable to its assignment, its loop or its import."""
    for node in nodes(path):
        match node:
            case ast.Assign(targets=[ast.Name(id=target)]) if target == name:
                return strings(node.value, path)
            case ast.For(target=ast.Name(id=target)) if target == name:
                return strings(node.iter, path)
            case ast.ImportFrom() if name in [alias.name for alias in node.names]:
                return strings_of_variable(name, ROOT / f"{node.module.replace('.', '/')}.py")
    pytest.fail(f"{path}: cannot find the value of {name}, which is given to script()")


def used_headings():
    """Yields the guide and the heading for each call of `script` in the lab."""
    for path in sorted((ROOT / "cluster/lab").glob("[!.]*/*.py")):
        if path.samefile(__file__) or "machines.guide import" not in path.read_text():
            continue
        for node in nodes(path):
            match node:
                case ast.Call(func=ast.Name(id="script"), args=[guide, *headings]):
                    [name] = strings(guide, path)
                    for heading in headings:
                        yield from ((name, text) for text in strings(heading, path))


def test_each_heading_that_a_check_follows_has_commands():
    used = list(used_headings())
    assert used, "no check calls script()"
    for guide, heading in used:
        assert script(ROOT / guide, heading).strip(), f"{guide}: {heading}"


def test_the_site_can_describe_each_field_of_the_http_api():
    assert "### GET /api/cases" in list(http_api.reference())
