#!/usr/bin/env python3
"""Writes the manual page of a program from its own help.

    manual.py PROGRAM SECTION DATE > PAGE

Reads the help as JSON, which swift-argument-parser prints for every program.
"""
import collections
import json
import pathlib
import subprocess
import sys

DOCUMENTS = (
    "The package sfmedir installs all documents. Paths in messages that begin with docs/ are"
    " relative to /usr/share/doc/sfmedir, and the runbooks are in docs/runbooks."
)


def escape(text):
    """Escapes roff's special characters. Commands in examples must keep ASCII hyphens."""
    text = text.replace("\\", "\\e").replace("-", "\\-")
    text = text.replace("'", "\\(aq").replace("`", "\\(ga").replace("^", "\\(ha")
    text = text.replace("~", "\\(ti")
    return "\\&" + text if text.startswith(".") else text


def prose(text):
    """Formats a discussion: indented lines are examples, blank lines separate paragraphs."""
    lines, in_example = [], False
    for line in text.splitlines():
        is_indented = line.startswith("  ")
        if is_indented != in_example and line:
            lines.append(".PP\n.EX" if is_indented else ".EE\n.PP")
            in_example = is_indented
        if line:
            lines.append(escape(line))
        elif not in_example and lines and lines[-1] != ".PP":
            lines.append(".PP")
    if in_example:
        lines.append(".EE")
    if lines and lines[0].startswith(".PP\n"):
        lines[0] = lines[0][4:]
    return lines


def shown(command, kind="subcommands"):
    return [item for item in command.get(kind, []) if item.get("shouldDisplay", True)]


def names(argument):
    def spelled(name):
        return ("--" if name["kind"] == "long" else "-") + name["name"]

    value = f"\\fI{escape(argument['valueName'])}\\fR"
    if argument["kind"] == "positional":
        return value
    text = ", ".join(f"\\fB{escape(spelled(name))}\\fR" for name in argument["names"])
    return f"{text} {value}" if argument["kind"] == "option" else text


def synopsis(path, command):
    words = [f"\\fB{escape(' '.join(path))}\\fR"]
    for argument in shown(command, "arguments"):
        is_optional = argument["isOptional"]
        if argument["kind"] == "positional" or not is_optional:
            word = names(argument) + (" ..." if argument["isRepeating"] else "")
            words.append(f"[{word}]" if is_optional else word)
    words.insert(1, "[\\fIoptions\\fR]")
    return " ".join(words)


def options(arguments):
    lines = []
    for argument in arguments:
        text = argument.get("abstract", "").strip()
        default = argument.get("defaultValue")
        if default and "default" not in text:
            text = f"{text} Default: {default}.".strip()
        lines += [".TP", names(argument), escape(text) if text else "\\&"]
    return lines


def leaves(path, command):
    """Returns all commands that do something, with their names, except the help."""
    below = [item for item in shown(command) if item["commandName"] != "help"]
    if not below:
        return [(path, command)]
    return [leaf for item in below for leaf in leaves(path + [item["commandName"]], item)]


def page(program, section, date):
    name = pathlib.Path(program).name

    def run(option):
        command = [pathlib.Path(program).resolve(), option]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout

    root = json.loads(run("--experimental-dump-help"))["command"]
    version = run("--version").split()
    version = next((word for word in version if word[0].isdigit()), version[0])
    commands = leaves([name], root)
    # Many commands share some options: list these once.
    key = json.dumps
    counts = collections.Counter(
        key(argument) for _, command in commands for argument in shown(command, "arguments"))
    limit = min(5, len(commands) / 2)
    common = [json.loads(text) for text, count in counts.items() if count > limit]
    summary = root["abstract"].strip().rstrip(".")

    lines = [f'.TH {name.upper()} {section} {date} "SFMedIR {version}" "SFMedIR"']
    lines += [".SH NAME", f"{escape(name)} \\- {escape(summary[0].lower() + summary[1:])}"]
    lines += [".SH SYNOPSIS"]
    if len(commands) == 1:
        lines += [synopsis(*commands[0])]
    else:
        lines += [f"\\fB{escape(name)}\\fR \\fIcommand\\fR [\\fIoptions\\fR]"]
    lines += [".SH DESCRIPTION", *prose(root.get("discussion") or root["abstract"])]
    if len(commands) > 1:
        lines += [".SH COMMANDS"]
        for path, command in commands:
            own = [a for a in shown(command, "arguments") if key(a) not in map(key, common)]
            lines += [f".SS {escape(' '.join(path[1:]))}", synopsis(path, command), ".PP"]
            lines += [escape(command.get("abstract", "")), ".PP"]
            lines += prose(command.get("discussion", "")) + options(own)
    lines += [".SH OPTIONS" if len(commands) == 1 else ".SH COMMON OPTIONS", *options(common)]
    lines += [".SH DOCUMENTS", escape(DOCUMENTS)]
    if name in ("sfmedir-trainer", "sfmedir-reader", "sfmedir-detector"):
        # It has no configuration and no state of its own.
        parent = "participant" if name == "sfmedir-trainer" else "mo"
        lines += [".SH SEE ALSO", f"\\fBsfmedir\\-{parent}\\fR(8)"]
    elif section == "8":
        role = name.removeprefix("sfmedir-")
        package = "sfmedir-learn" if role in ("coordinator", "participant") else name
        lines += [".SH FILES", ".TP", f"\\fI/etc/sfmedir/{role}.toml\\fR", "The configuration."]
        lines += [".TP", f"\\fI/usr/share/doc/{escape(package)}/examples\\fR",
                  "A configuration with all settings and their defaults."]
        lines += [".TP", f"\\fI/var/lib/sfmedir/{role}\\fR", "The state."]
        lines += [".SH SEE ALSO", "\\fBsfmedir\\fR(1), \\fBsystemctl\\fR(1)"]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    sys.stdout.write(page(*sys.argv[1:]))
