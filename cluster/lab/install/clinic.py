"""Booted machines, real S3 servers, and the people who work with them."""

import contextlib
import json
import re
import shutil
import threading

import sfmedir
from playwright.sync_api import expect, sync_playwright

from cluster.chaos.isolation import shell
from cluster.lab.buckets.servers import Server
from cluster.lab.harness import COMMAND_SECONDS, join, json_lines, noise_png, timed, wait_for
from cluster.lab.machines.machines import HUB, SUBNET, network_of_machines
from cluster.lab.machines.system import debian, dependencies
from cluster.lab.page.hospital import drop, press

SHEET = "/var/lib/sfmedir/kce/recovery-sheet.txt"
INSTALL = "apt-get install -qq ./*.deb >/dev/null && rm ./*.deb"


class Clinic:
    def __init__(self, lab, machines, packages):
        self.lab = lab
        self.machines = machines
        self._packages = packages
        self._buckets = 0

    def bucket(self):
        self._buckets += 1
        host = f"{SUBNET}.{200 + self._buckets}"
        shell("ip", "address", "add", f"{host}/24", "dev", HUB)
        return Server(self.lab, "minio", host=host)

    def boot(self, name):
        """Boots a machine that has the files of the packages."""
        machine = self.machines[name]
        machine.plug_in()
        machine.put(*self._packages)
        return machine

    @staticmethod
    def options(machine, buckets):
        """Gives the machine the credentials. Returns the stores with the options for them."""
        words = [one.url for one in buckets]
        for one in buckets:
            shutil.copy(one.credentials, machine.home / f"{one.host}.key")
            words.append(f"--credentials {one.host}.key")
        (machine.home / "s3.crt").write_text("".join(one.authority.read_text() for one in buckets))
        return " ".join([*words, "--authority s3.crt --address", machine.address])


@contextlib.contextmanager
def open_clinic(lab, packages, names):
    system = debian(installed=dependencies(packages))
    with network_of_machines(lab, [([name], system) for name in names]) as machines:
        shell("ip", "address", "add", f"{SUBNET}.254/24", "dev", HUB)
        yield Clinic(lab, machines, packages)


def lines(machine, command, kind):
    found = json_lines(machine.run(f"sfmedir {command} --json").stdout)
    return [line for line in found if line["type"] == kind]


def link_in(text):
    return re.search(r"https://\S+#login/\w+", text)[0]


@contextlib.contextmanager
def open_page(link):
    """The browser must start in the network of the machines."""
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", "--ignore-certificate-errors"])
        page = browser.new_page()
        page.goto(link)
        expect(page.locator("#logout")).to_be_visible(timeout=60_000)
        yield page


def store_by_page(page, path):
    drop(page, path)
    press(page, "Store")
    # The first attempt may have stored it before its server was lost.
    expect(page.locator(".summary")).to_have_text(
        re.compile("^1 (already )?stored( before)?$"), timeout=60_000)
    press(page, "Done")
    expect(page.locator("dialog")).to_have_count(0)


def search_by_page(page, path):
    drop(page, path)
    press(page, "Find similar cases")
    expect(page).to_have_url(re.compile("query=.*case="), timeout=60_000)
    page.get_by_role("link", name="Library").click()


class Load:
    """Stores, finds and fetches by the command line, by Python and by the page, until it ends."""

    def __init__(self, lab, desk, web_servers):
        self._desk = desk
        self._folder = lab.folder()
        self._ends = threading.Event()
        self._authority = self._folder / "web.crt"
        self._authority.write_text("".join(
            one.run("cat /var/lib/sfmedir/web/web-certificate.pem").stdout for one in web_servers))
        self._token = None
        self._link = link_in(desk.run("sfmedir status; sfmedir login --browser").stdout)
        self._threads = [threading.Thread(target=work, daemon=True)
                         for work in (self._command_line, self._page, self._python)]
        self.seconds = {"command line": [], "Python": [], "page": []}
        self.failures = []
        self.stored = []

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        self.wait_for_calls(3)
        return self

    def __exit__(self, *_):
        self._ends.set()
        for thread in self._threads:
            join("the load", thread, COMMAND_SECONDS)

    def wait_for_calls(self, count):
        goals = {client: len(times) + count for client, times in self.seconds.items()}
        wait_for("further calls", lambda: all(
            len(self.seconds[client]) >= goal for client, goal in goals.items()), seconds=300)

    @property
    def longest(self):
        return max(map(max, self.seconds.values()))

    def __str__(self):
        calls = sum(map(len, self.seconds.values()))
        waits = ", ".join(f"{client} {max(times):.1f} s" for client, times in self.seconds.items())
        return f"{len(self.failures)} of {calls} calls failed; the longest: {waits}"

    def _repeat(self, client, store, *others):
        while not self._ends.wait(0.5):
            path = noise_png(self._folder / f"{client[:4]}-{len(self.seconds[client])}.png", 64)
            for work in (store, *others):
                self.seconds[client].append(timed(lambda: self._attempt(client, work, path))[0])
            self.stored.append(path)

    def _attempt(self, client, work, path):
        try:
            work(path)
        except Exception as problem:
            self.failures.append(problem)
            print(f"  {client}: {str(problem)[-500:]}")

    def _command_line(self):
        ids = {}

        def store(path):
            self._desk.put(path)
            ids[path] = lines(self._desk, f"upload {path.name}", "file")[0]["file_id"]

        self._repeat(
            "command line", store, lambda path: self._desk.run(f"sfmedir query {path.name} -k 1"),
            lambda path: self._desk.run(
                f"sfmedir get {ids[path]} -o copy; cmp copy {path.name}; rm copy"))

    def _python(self):
        wait_for("the token", lambda: self._token)
        archive = sfmedir.connect(self._link.split("#")[0], self._token, authority=self._authority)
        ids = {}

        def store(path):
            ids[path] = archive.upload(path).iloc[0]["id"]

        def fetch(path):
            [name] = archive.export(ids[path], folder := path.with_suffix(""))["path"]
            assert (folder / name).read_bytes() == path.read_bytes()

        self._repeat("Python", store, lambda path: archive.search(path, k=1), fetch)

    def _page(self):
        with open_page(self._link) as page:
            def call(text):
                return page.evaluate(f"import('/api.js').then((api) => api.{text})")

            wish = json.dumps({"name": "load", "roles": ["reader", "uploader"], "days": 1})
            self._token = call(f"request('POST', 'tokens', {{json: {wish}}})")["token"]
            self._repeat(
                "page", lambda path: store_by_page(page, path), lambda _: call("get('cases')"),
                lambda path: search_by_page(page, path))
