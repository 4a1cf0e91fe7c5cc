"""The commands and options of a program, as its help shows them."""

import re
import subprocess

OPTION = re.compile(r"^ {2,6}(?:(-\w),? ?)?(--[\w-]+)?(\S*(?: \[?<\S+)?)(.*)", re.S)
ALIAS = re.compile(r'alias(?:es)?(?: = |\(&)(\[.*?\]|".*?")')


def describe(program, *words):
    """Describes a command and its subcommands, so that only additions compare as unchanged."""
    done = subprocess.run([program, "help", *words], env={}, capture_output=True, text=True)
    assert done.returncode == 0, f"{program} help {words}: {done.stderr}"
    command = parse(done.stdout)
    for name in subcommands(done.stdout):
        command[name] = describe(program, *words, name)
    return command


def subcommands(text):
    if not re.search(r"^Usage: .*[<\[]COMMAND[>\]]$", text, re.M):
        return []
    return sorted(set(re.findall(r"^  ([a-z][a-z-]*) +[A-Z]", text, re.M)) - {"help"})


def parse(text):
    usage = re.search(r"^Usage: (.*)", text, re.M)[1]
    arguments = re.findall(r"^  [<\[]\S+?[>\]](\.\.\.)?(?: |$)", text, re.M)
    command = {
        "required values": usage.count(" <"),
        "arguments": {
            str(at): {"repeats": True} if dots else {} for at, dots in enumerate(arguments)
        },
    }
    for entry in re.split(r"\n(?= {2,6}-|\S)", text):
        if re.match(r" {2,6}--?\w", entry):
            short, long, value, help = OPTION.match(entry).groups()
            option = {"value": re.sub(r"<.*>", "VALUE", value.strip())}
            for kind, values in re.findall(r"\[(env|possible\s+values):\s+(.*?)\]", help, re.S):
                option[kind.split()[0]] = dict.fromkeys(re.findall(r"[\w-]+", values), True)
            option.setdefault("possible", "any")
            if default := re.search(r"\[default:\s+(?:.*else\s+)?(\S+)\]", help, re.S):
                option["default"] = default[1]
            command[long or short] = option
            if short and long:
                command[short] = long
    return command


def choices(program):
    """The values of each option, from the completions, because the help omits most of them."""
    script = subprocess.check_output([program, "completions", "bash"], env={}, text=True)
    pairs = re.findall(r'(--[\w-]+)\)\n +COMPREPLY=\(\$\(compgen -W "(.*?)"', script)
    return {f"{option} {value}": True for option, values in pairs for value in values.split()}


def aliases(source):
    """Numbers the uses of each alias in the source, because the help omits most of them."""
    uses = {}
    for folder in ("ctl/src", "api/notation/src", "agent/src"):
        for file in (source / folder).rglob("*.rs"):
            for name in re.findall(r'"(.*?)"', "".join(ALIAS.findall(file.read_text()))):
                numbers = uses.setdefault(name, {})
                numbers[f"use {len(numbers) + 1}"] = True
    return uses
