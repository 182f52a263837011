"""A cluster with a gateway and a web server, and a second site with a grant."""

import functools
import socket
import time

import sfmedir
from pydicom import uid
from pynetdicom import ALL_TRANSFER_SYNTAXES, evt, sop_class

from cluster.lab.dicom.objects import attributes, encoded
from cluster.lab.dicom.web import http
from cluster.lab.harness import HOST, free_port, wait_for
from cluster.lab.pacs.gateway import STORAGE, Gateway, accept_storage, application

COMMITMENT = sop_class.StorageCommitmentPushModel


class Sites:
    def __init__(self, lab, *options, **tables):
        self._lab = lab
        self.cluster = lab.cluster("--slaves", 3, "--masters", 1, *options, **tables)
        self.run = self.cluster.attempt

    def lines(self, kind, *words, config=None):
        lines = self.cluster.command(*words, config=config)
        return [line for line in lines if line["type"] == kind]

    def write(self, contents):
        """Takes objects or bytes, in a list or by their file names. Returns the paths."""
        folder = self._lab.folder()
        named = contents if isinstance(contents, dict) else {
            f"{number}.dcm": content for number, content in enumerate(contents)}
        for name, content in named.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(encoded(content))
        return [folder / name for name in named]

    def upload(self, contents, *options):
        """Returns the ids."""
        paths = self.write(contents)
        ids = {line["path"]: line["file_id"]
               for line in self.lines("file", "upload", *paths, *options)}
        return [ids[str(path)] for path in paths]

    def share(self, contents, *options):
        return self.north and self.upload(contents, "--collection", "research", *options)

    def get(self, file, config=None):
        """Returns the file, or None if this site may not open it."""
        path = self._lab.root / "fetched"
        code, _, messages = self.run("get", file, "-o", path, "--force", config=config)
        assert code in (0, 66), messages
        return None if code else path.read_bytes()

    @functools.cached_property
    def north(self):
        """The configuration of a person at the site that may open the collection `research`."""
        owner, _ = self._lab.add_node(self.cluster, "north/mo-2", "mo")
        user, _ = self._lab.add_node(self.cluster, "north/mu-2", "mu")
        page = f"{HOST}:{free_port()}"
        names = {"image_user": user, "image_user_node": "north/mu-2",
                 "image_owner": owner, "image_owner_node": "north/mo-2"}
        server, _ = self._lab.add_node(
            self.cluster, "north/web-2", "web", http_listen=page, url=f"http://{page}", **names)
        config = self.cluster.admit(
            "north/nora", "reader,uploader,officer", web=server, web_node="north/web-2", **names)
        self.cluster.command("admin", "collection", "add", "research")
        self.cluster.command("admin", "grant", "add", "research", "north")
        self.cluster.command("admin", "grant", "accept", "main:research", config=config)
        return config

    def login(self, config=None, roles=("reader", "uploader")):
        """Returns the root of DICOMweb and a token."""
        url, token = self.cluster.token(roles, config)
        return f"{url}/dicomweb", token

    @functools.cached_property
    def home(self):
        return self.login()

    @functools.cached_property
    def python(self):
        return sfmedir.connect(*self.home)

    def api(self, method, path, login=None, **more):
        """Returns the JSON of an answer of the HTTP API."""
        root, token = login or self.home
        with http(root.replace("/dicomweb", "/api"), token) as client:
            return client.request(method, path, **more).raise_for_status().json()

    @functools.cached_property
    def away(self):
        return self.login(self.north, ["reader"])

    @functools.cached_property
    def gateway(self):
        return Gateway(self.cluster)


def associate(port, contexts, title="SFMEDIR", **more):
    """Connects to a gateway as its PACS."""
    node = application("PACS")
    for context in contexts:
        node.add_requested_context(*context)
    association = node.associate(HOST, port, ae_title=title, **more)
    assert association.is_established
    association.dul.socket.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    _keep_responses(association.dimse)
    return association


def _keep_responses(dimse):
    """pynetdicom's reactor may pause late. It would then take a response from its sender."""
    take = dimse.get_msg

    def get_msg(block=False):
        _, first = dimse.peek_msg()
        is_request = first is not None and first.MessageIDBeingRespondedTo is None
        return take(block) if block or is_request else (None, None)

    dimse.get_msg = get_msg


class Archive:
    """Runs a gateway and a PACS of pynetdicom until `lab` closes. Handlers are named as C_FIND."""

    def __init__(self, lab, gateway, settings="", syntaxes=ALL_TRANSFER_SYNTAXES, **handlers):
        self.received = []
        self._reports = []
        self._port = gateway.port
        gateway.start(lab, settings)
        lab.callback(gateway.cluster.attempt, "admin", "pacs", "discard", "--all")
        node = application("PACS")
        node.add_supported_context(COMMITMENT, scu_role=True, scp_role=True)
        node.add_supported_context(sop_class.StudyRootQueryRetrieveInformationModelFind)
        node.add_supported_context(sop_class.StudyRootQueryRetrieveInformationModelMove)
        handlers |= {"C_STORE": self._store, "N_EVENT_REPORT": self._report}
        events = [(getattr(evt, f"EVT_{name}"), handler) for name, handler in handlers.items()]
        events.append(accept_storage(STORAGE, syntaxes))
        node.start_server((HOST, gateway.pacs_port), block=False, evt_handlers=events)
        lab.callback(node.shutdown)

    def _store(self, event):
        event.dataset.file_meta = event.file_meta
        self.received.append(event.dataset)
        return 0

    def _report(self, event):
        self._reports.append((event.event_information, event.assoc))
        return 0, None

    def associate(self, contexts, title="SFMEDIR"):
        return associate(self._port, contexts, title)

    def send(self, objects, title="SFMEDIR", pause=0):
        """Sends over one association, and returns each status."""
        association = self.associate(
            {(one.SOPClassUID, one.file_meta.TransferSyntaxUID) for one in objects}, title)
        statuses = []
        for one in objects:
            time.sleep(pause if statuses else 0)
            statuses.append(association.send_c_store(one).Status)
        association.release()
        return statuses

    def commitment(self, one):
        """Returns 0, or the reason of the failure."""
        reference = attributes(
            ReferencedSOPClassUID=one.SOPClassUID, ReferencedSOPInstanceUID=one.SOPInstanceUID)
        request = attributes(TransactionUID=uid.generate_uid(), ReferencedSOPSequence=[reference])
        association = self.associate([(COMMITMENT,)])
        association.send_n_action(request, 1, COMMITMENT, COMMITMENT + ".1")
        association.release()
        wait_for("the commitment", lambda: self._reports)
        report, reporter = self._reports.pop()
        # pynetdicom's reactor fails if it is shut down before it has sent its response.
        wait_for("the end of the report", lambda: not reporter.is_established)
        failed = report.get("FailedSOPSequence")
        return failed[0].FailureReason if failed else 0
