"""A cluster of `sfmedir dev up`."""

import contextlib
import json
import os
import pathlib
import re

from .processes import run
from .usage import processor_seconds
from .waiting import Failure

ROOT = pathlib.Path(__file__).resolve().parents[3]
PROGRAMS = pathlib.Path(os.environ.get("SFMEDIR_BIN") or ROOT / ".build/release").resolve()
DEFAULT_MODEL = ROOT / "Models/default.safetensors"
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
ENCODER = CACHE / "sfmedir/encoder.safetensors"
COMMAND_SECONDS = 600


def json_lines(text):
    return [json.loads(line) for line in text.splitlines()]


def _with_settings(text, settings):
    for key, value in settings.items():
        line = f'{key} = "{value}"'
        text, found = re.subn(f"(?m)^{key} = .*", line, text, count=1)
        if not found:
            text = f"{line}\n{text}"
    return text


class DevCluster:
    """A cluster without an encoder. Tests get one from `Lab.cluster`; benchmarks use `with`.

    `programs` is the folder with `sfmedir`, and `options` are those of `sfmedir dev up`.
    """

    def __init__(self, programs, folder, *options):
        self.programs, self.folder = pathlib.Path(programs), pathlib.Path(folder)
        self.config = self.folder / "cli.toml"
        self.sheet = self.folder / "secrets/recovery-sheet.txt"
        self._options = options
        self._proxy_url = None

    def __enter__(self):
        try:
            self.up()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.dev("down", "--wipe", check=False)

    def without_cache(self):
        """Makes each fetch read the slaves. Call it before the start."""
        return self._without("cache_bytes")

    def without_arrivals(self):
        """Keeps new studies out of the cache until they are read. Call it before the start."""
        return self._without("arrival_bytes")

    def _without(self, setting):
        (self.folder / "config").mkdir(parents=True, exist_ok=True)
        file = self.folder / "config/mu.add.toml"
        if setting not in (text := file.read_text() if file.exists() else ""):
            file.write_text(f"{setting} = 0\n" + text)
        return self

    def up(self, **options):
        lines = self.dev("up", *self._options, **options)
        if self._proxy_url:
            # `dev up` writes each configuration anew.
            self.set("web-1", url=self._proxy_url)
        return lines

    def use_proxy(self, url):
        """Gives the web server this public URL, also after a later `up`."""
        self._proxy_url = url
        self.set("web-1", url=url)

    def dev(self, *words, **options):
        """Runs `sfmedir dev WORDS`."""
        return self.sfmedir("dev", *words, "--dir", self.folder, **options)

    def command(self, *words, config=None, **options):
        """Runs `sfmedir WORDS` as the cluster's person, or as the person of `config`."""
        return self.sfmedir(*words, "--config", config or self.config, **options)

    def wait_until_working(self, *expected):
        """Waits until the cluster is healthy, apart from alarms with the expected names."""
        lines = self.command("status", "--wait", 120, check=False)
        alarms = {line["action"] for line in lines if line["type"] == "alarm"}
        if not (lines and lines[-1].get("works") and alarms <= set(expected)):
            raise Failure(f"the cluster is not healthy: {lines}")

    def attempt(self, *words, config=None):
        """Like `command`, but returns the exit code, the JSON lines and the messages."""
        done = self._run(*words, "--config", config or self.config, check=False)
        return done.returncode, json_lines(done.stdout), done.stderr

    def sfmedir(self, *words, check=True, refusal=None, **options):
        """Returns the JSON lines. With `refusal`, the command must fail with that text."""
        done = self._run(*words, check=check and not refusal, **options)
        if refusal and not (done.returncode and refusal in done.stderr):
            raise Failure(f"'{words[0]} {words[1]}' was not refused with '{refusal}'; it ended "
                          f"with status {done.returncode}: {done.stderr[-1000:]}")
        return json_lines(done.stdout)

    def _run(self, *words, check, environment=None, program="sfmedir", seconds=COMMAND_SECONDS):
        defaults = {"SFMEDIR_MODEL": str(DEFAULT_MODEL), "SFMEDIR_ENCODER": "none",
                    "SFMEDIR_SYNTHETIC": "1"}
        return run(self.programs / program, *words, "--json", check=check, seconds=seconds,
                   environment=defaults | (environment or {}))

    def session(self, link=None, **options):
        """An HTTP client that is logged in like a browser."""
        # Most users of the harness need no package.
        import httpx

        url, secret = (link or self.command("login", "--browser")[0]["link"]).split("/#login/")
        client = httpx.Client(
            base_url=f"{url}/api/", trust_env=False, timeout=COMMAND_SECONDS, **options)
        answer = client.post("session", headers={"Authorization": f"Bearer {secret}"})
        client.headers["Authorization"] = f"Bearer {answer.raise_for_status().json()['token']}"
        return client

    def token(self, roles=("reader", "uploader"), config=None):
        """Returns the web server's URL, and a new token of the person of `config`."""
        link = self.command("login", "--browser", config=config)[0]["link"]
        with contextlib.closing(self.session(link)) as session:
            answer = session.post("tokens", json={"name": "check", "roles": roles, "days": 1})
        return link.split("/#login/")[0], answer.raise_for_status().json()["token"]

    def set(self, node, **settings):
        """Restarts a daemon with these texts as settings."""
        file = self.folder / f"config/{node}.toml"
        file.write_text(_with_settings(file.read_text(), settings))
        self.dev("up", "--restart", node)

    def pid(self, node):
        return json.loads((self.folder / f"run/{node}.json").read_text())["pid"]

    def pids(self):
        """Returns the process id of each daemon."""
        return {file.stem: self.pid(file.stem) for file in sorted(self.folder.glob("run/*-*.json"))}

    def processor_seconds(self):
        """The time that the daemons and their readers have computed."""
        return processor_seconds(*self.pids().values())

    def check_configuration(self, node):
        """Returns what the daemon's --check prints."""
        done = run(self.programs / f"sfmedir-{node.rsplit('-', 1)[0]}", "--check", "--config",
                   self.folder / f"config/{node}.toml", check=False)
        return done.stdout + done.stderr

    def admit(self, member, roles, like="cli.toml", **settings):
        """Admits a member. Returns the path of a copy of the file `like`, with its settings."""
        state = self.folder / "members" / member.replace("/", "-")
        state.parent.mkdir(exist_ok=True)
        self.command("admin", "member", "add", member, "--role", roles, "--out", f"{state}.join")
        text = (self.folder / like).read_text()
        settings |= {"state_directory": state, "join_file": f"{state}.join"}
        config = state.with_suffix(".toml")
        config.write_text(_with_settings(text, settings))
        return config
