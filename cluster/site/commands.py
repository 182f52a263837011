"""Describes each command of a program, from its own help."""

import collections
import itertools
import json
import os
import re
import subprocess
import textwrap
from pathlib import Path

from mkdocs.exceptions import PluginError

from cluster.packaging.manual import shown
from cluster.site.markup import ROOT, code_block, folded, inline, table

# The page describes these options once. A command that gives one another meaning has its own row.
COMMON = ("config", "json", "purpose", "timeout", "verbose")
DAEMONS = ("mo", "mu", "web", "pacs", "kce", "mcs", "scs", "coordinator", "participant")


def reference(program):
    """Yields the blocks of the page."""
    root = _help(program)
    commands = list(_commands([], root))
    common = _common_options([command for _, command in commands])
    yield table(["command", "purpose"], [
        [f"[`{path[0]}`](#{path[0]})", inline(command["abstract"])]
        for path, command in commands if len(path) == 1])
    yield "## Common options"
    yield _option_table(common)
    for path, command in commands:
        # 'admin' is only a prefix, so its commands are sections like all others.
        depth = len(path) - (path[0] == "admin")
        yield f"{'##' if depth <= 1 else '###'} {' '.join(path)}"
        yield from _description([program, *path], command, common)


def daemon_reference():
    """Yields the blocks of the daemons' page. They have few options, so each lists all its own."""
    for program in (f"sfmedir-{role}" for role in DAEMONS):
        root = _help(program)
        yield f"## {program}"
        yield from _description([program], root, [])
        for path, command in _commands([program], root):
            yield f"### {' '.join(path)}"
            yield from _description(path, command, [])


def _help(program):
    path = Path(os.environ.get("SFMEDIR_BIN") or ROOT / ".build/debug") / program
    try:
        done = subprocess.run(
            [path, "--experimental-dump-help"], check=True, capture_output=True, text=True)
    except (OSError, subprocess.CalledProcessError) as problem:
        raise PluginError(f"cannot read the help of {path}: {problem}") from None
    return json.loads(done.stdout)["command"]


def _commands(path, command):
    for below in _subcommands(command):
        yield path + [below["commandName"]], below
        yield from _commands(path + [below["commandName"]], below)


def _subcommands(command):
    # A program without commands can have 'help' too.
    return [below for below in shown(command) if below["commandName"] != "help"]


def _arguments(command):
    return [argument for argument in shown(command, "arguments")
            if _spelling(argument) not in ("-h, --help", "--version")]


def _common_options(commands):
    """Returns the most frequent form of each option in COMMON."""
    forms = collections.defaultdict(collections.Counter)
    for command in commands:
        for argument in _arguments(command):
            forms[argument.get("preferredName", {}).get("name")][json.dumps(argument)] += 1
    return [json.loads(forms[name].most_common(1)[0][0]) for name in COMMON if forms[name]]


def _description(path, command, common):
    yield inline(command["abstract"])
    arguments = _arguments(command)
    if not _subcommands(command):
        yield code_block(_usage(path, arguments), "text")
    json_keys = []
    # Each line is a paragraph, but the daemons' list of exit statuses continues after a comma.
    discussion = re.sub(r",\n(?=\d)", ", ", command.get("discussion", ""))
    for is_indented, lines in itertools.groupby(
            discussion.splitlines(), lambda line: line.startswith("  ")):
        if is_indented:
            yield code_block(textwrap.dedent("\n".join(lines)), "text")
            continue
        for line in filter(None, lines):
            if line.startswith("JSON: "):
                json_keys.append(inline(line[6].upper() + line[7:]))
            else:
                yield re.sub("^(Example|Exit codes:|Exit status:)", r"**\1**",
                             inline(line.replace("EXAMPLE", "Example")))
    yield _option_table([argument for argument in arguments if argument not in common])
    names = [f"`--{option['preferredName']['name']}`" for option in common if option in arguments]
    if names:
        yield f"[Common options](#common-options): {', '.join(names)}."
    if json_keys:
        yield folded("Output with `--json`", "\n\n".join(json_keys))


def _usage(path, arguments):
    words = list(path)
    for argument in arguments:
        if argument["kind"] == "positional" or not argument["isOptional"]:
            word = _spelling(argument).split(", ")[-1] + ("..." if argument["isRepeating"] else "")
            words.append(f"[{word}]" if argument["isOptional"] else word)
    return " ".join(words + ["[OPTIONS]"])


def _spelling(argument):
    value = argument["valueName"].upper()
    if argument["kind"] == "positional":
        return value
    names = [("--" if name["kind"] == "long" else "-") + name["name"] for name in argument["names"]]
    return ", ".join(sorted(names, key=len)) + (f" {value}" if argument["kind"] == "option" else "")


def _option_table(arguments):
    rows = []
    for argument in arguments:
        text = f"{argument.get('abstract', '')} {argument.get('discussion', '')}"
        if values := argument.get("allValues"):
            text += f" One of: {', '.join(values)}."
        if argument.get("defaultValue") and "default" not in text:
            text += f" Default: `{argument['defaultValue']}`."
        rows.append([f"`{_spelling(argument)}`", inline(text)])
    return table(["argument", "meaning"], rows)
