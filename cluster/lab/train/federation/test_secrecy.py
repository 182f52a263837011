"""Searches the coordinator's folder and memory for the participants' updates."""

import array
import ctypes
import pathlib

from cluster.chaos.disks import compile_library
from cluster.lab.harness import Failure
from cluster.lab.train.federation.campaign import Campaign, fraction_bits, short_terms
from cluster.lab.train.federation.figures import figure
from cluster.lab.train.federation.programs import HERE

TRAINING_PICTURES = 200
RUN_BYTES = 24
# Some parameters move only by weight decay, and so alike at all sites. A control must find more.
CONTROL_SHARE = 0.1
CHUNK_BYTES = 1 << 20
ZEROS = bytes(CHUNK_BYTES + RUN_BYTES - 1)


class Search:
    """Knows each site's update as float32, and as the words that the secure sum masks."""

    def __init__(self, library, sites, terms):
        floats = [(site.folder / "update").read_bytes() for site in sites]
        scale = TRAINING_PICTURES / terms["weight_cap"] * 2 ** fraction_bits(terms)
        words = [array.array("i", [round(x * scale) for x in array.array("f", update)]).tobytes()
                 for update in floats]
        self._library, self._secrets, self._sites = library, b"".join(floats + words), len(sites)
        self.searched_bytes = 0
        sizes = ctypes.c_long(len(floats[0])), ctypes.c_long(2 * len(sites))
        if library.index_secrets(self._secrets, *sizes) != 0:
            raise Failure("the updates are too long for find_runs.c")

    def participants_in(self, pieces, share=0):
        """Counts the participants with more than this share of their runs found: float32, words."""
        found = (ctypes.c_long * (2 * self._sites))()
        for piece in pieces:
            self.searched_bytes += len(piece)
            if piece != ZEROS:
                self._library.find_runs(piece, ctypes.c_long(len(piece)), found)
        enough = [runs > share * len(self._secrets) / len(found) for runs in found]
        return [sum(enough[: self._sites]), sum(enough[self._sites :])]


def files(node):
    return (path.read_bytes() for path in [*node.state.rglob("*"), node.log] if path.is_file())


def memory(node):
    """All readable memory of a stopped process, in pieces that overlap."""
    with open(f"/proc/{node.pid}/mem", "rb", buffering=0) as file:
        for line in pathlib.Path(f"/proc/{node.pid}/maps").read_text().splitlines():
            addresses, rights = line.split()[:2]
            # The kernel's own pages cannot be read.
            if "r" in rights and "[v" not in line:
                start, end = (int(address, 16) for address in addresses.split("-"))
                for at in range(start, end, CHUNK_BYTES):
                    file.seek(at)
                    yield file.read(min(len(ZEROS), end - at))


def hold_while_uploading(campaign):
    """Freezes the coordinator when it has four uploads and waits for the fifth."""
    coordinator, sites = campaign.consortium.coordinator, campaign.consortium.sites
    for site in sites[:-1]:
        site.wait_for_line(campaign.line("upload accepted", 1))
    if (step := campaign.call("status")[0]["step"]) != "uploading":
        raise Failure(f"the round is at the step '{step}'")
    coordinator.pause()
    coordinator.wait_until_frozen()


def begin_session(consortium, library, aggregation, step):
    """Returns with the coordinator frozen at this step. All participants have trained then."""
    terms = short_terms(aggregation, {"warm_up": 0}, aggregation=aggregation, norm_bound=16)
    campaign = Campaign(consortium, terms)
    consortium.coordinator.freeze_at(campaign.line("campaign step saved", 1, step))
    campaign.call("resume")
    consortium.coordinator.wait_until_frozen()
    return campaign, Search(library, consortium.sites, terms)


def test_the_secure_sum_keeps_the_secrecy_of_updates(consortium):
    coordinator, sites = consortium.coordinator, consortium.sites
    library = ctypes.CDLL(compile_library(HERE / "find_runs.c", consortium.folder))
    consortium.give_pictures(training=TRAINING_PICTURES, held_out=8)
    for site in sites:
        site.replace_trainer()
    consortium.start()

    campaign, search = begin_session(consortium, library, "secure", "sharing")
    own = (path.read_bytes() for site in sites for path in site.state.glob("federation/*/sum"))
    assert figure("control: updates as words in the participants' folders",
                  search.participants_in(own, CONTROL_SHARE)[1]) == 5
    sites[-1].freeze_at(campaign.line("participant step saved", 1, "uploaded"))
    coordinator.thaw()
    hold_while_uploading(campaign)
    search.searched_bytes = 0
    search_coordinator(search, coordinator, "secure, 4 uploads")
    figure("  bytes searched", search.searched_bytes)
    coordinator.freeze_at(campaign.line("campaign step saved", 1, "done"))
    coordinator.resume()
    sites[-1].wait_until_frozen()
    sites[-1].thaw()
    coordinator.wait_until_frozen()
    search_coordinator(search, coordinator, "secure, unmasked")
    coordinator.thaw()
    campaign.end()

    campaign, search = begin_session(consortium, library, "median", "uploading")
    sites[-1].pause()
    coordinator.thaw()
    hold_while_uploading(campaign)
    assert figure("median, 4 uploads: in the folder as float32, words",
                  search.participants_in(files(coordinator))) == [0, 0]
    assert figure("control: median, 4 uploads: in memory as float32",
                  search.participants_in(memory(coordinator), CONTROL_SHARE)[0]) == 4


def search_coordinator(search, coordinator, moment):
    assert figure(f"{moment}: in the folder as float32, words",
                  search.participants_in(files(coordinator))) == [0, 0]
    assert figure(f"{moment}: in memory as float32, words",
                  search.participants_in(memory(coordinator))) == [0, 0]
