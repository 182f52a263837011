"""A DICOM gateway on ports of its own. That of `sfmedir dev up --pacs` has fixed ports."""

import re

import pynetdicom

from cluster.lab.harness import HOST, PROGRAMS, free_port, kill, run, wait_for

STORAGE = [context.abstract_syntax for context in pynetdicom.AllStoragePresentationContexts]
ANY_SENDER = f'senders = [{{title = "*", from = ["{HOST}"]}}]'


def dcmtk(program, port, *words, title="SFMEDIR", check=True):
    """Runs a client of DCMTK by its path, because pynetdicom has programs of the same names."""
    return run(f"/usr/bin/{program}", "-aec", title, HOST, port, *words, check=check)


def application(title):
    """A peer of pynetdicom, with timeouts for a busy machine."""
    peer = pynetdicom.AE(title)
    peer.connection_timeout = peer.acse_timeout = peer.dimse_timeout = peer.network_timeout = 120
    return peer


def accept_storage(classes, syntaxes):
    """Returns the handler with which a server of pynetdicom accepts these classes.

    It adds only those that a peer requests. Checking and copying all of them takes seconds.
    """
    def add_contexts(event):
        requested = event.assoc.requestor.primitive.presentation_context_definition_list
        wanted = {context.abstract_syntax for context in requested} & set(classes)
        event.assoc.acceptor.supported_contexts += [
            pynetdicom.build_context(one, list(syntaxes)) for one in wanted]

    return pynetdicom.evt.EVT_REQUESTED, add_contexts


class Gateway:
    """Listens on `port`, and knows one archive with the title PACS on `pacs_port`."""

    def __init__(self, cluster, node="gateway-1"):
        """The cluster's command line calls the newest gateway."""
        self.cluster = cluster
        self.port = free_port()
        self.pacs_port = free_port()
        self.process = None
        self.programs = PROGRAMS
        self.folder = cluster.folder / node
        self.config = cluster.folder / f"{node}.toml"
        address = f"{HOST}:{free_port()}"
        token = cluster.folder / f"{node}.join"
        cluster.command("admin", "member", "add", node, "--role", "gateway", "--out", token)
        client = re.sub(r"(?m)^gateway(_node)? = .*\n", "", cluster.config.read_text())
        cluster.config.write_text(f'gateway = "{address}"\ngateway_node = "{node}"\n{client}')
        peers = re.findall(
            r"(?m)^(?:cluster|key_control|image_owner|image_user)(?:_node)? = .*\n", client)
        self._identity = "".join(peers) + f"""
            node = "{node}"
            listen = "{address}"
            state_directory = "{cluster.folder}/{node}"
            join_file = "{token}"
            """

    def start(self, lab, settings="", pacs_settings=""):
        """Ends the former process with SIGKILL. The new one runs until `lab` closes."""
        if self.process:
            kill(self.process)
        self.config.write_text(f"""{self._identity}
            dicom_listen = "{HOST}:{self.port}"
            purpose = "research"
            reserve_free_mib = 0
            {settings}
            [[pacs]]
            title = "PACS"
            from = ["{HOST}"]
            address = "{HOST}:{self.pacs_port}"
            storage_commitment = true
            {pacs_settings}""")
        self.process = lab.daemon(self.programs / "sfmedir-pacs", self.config)

    def let_read(self, title, member, role="reader"):
        self.cluster.command("admin", "member", "add", member, "--role", role,
                             "--out", self.config.with_suffix("") / f"readers/{title}.join")

    def files_with(self, *texts):
        files = (path for path in self.folder.rglob("*") if path.is_file())
        return [path.name for path in files if any(text in path.read_bytes() for text in texts)]

    def status(self):
        _, lines, messages = self.cluster.attempt("admin", "pacs", "status")
        assert lines, f"the gateway has no status: {messages}"
        return lines[-1]

    def drain(self, received=0, **deadline):
        """Returns the status when so many objects have arrived, and nothing is left to do."""
        def is_idle(status):
            waiting = status["waiting"] + status["waiting_queries"]
            return not waiting and status["received"] >= received

        return wait_for("an empty spool", self.status, until=is_idle, pause=0.5, **deadline)
