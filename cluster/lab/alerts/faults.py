"""Real faults, and the alerts that each must fire."""

import contextlib
import dataclasses
import json
import shutil
import sqlite3
import typing

from cluster.chaos.cluster import VOTERS
from cluster.chaos.isolation import shell
from cluster.chaos.network import EVERYTHING
from cluster.lab.alerts.monitored import WAIT_SECONDS
from cluster.lab.harness import Failure, is_empty, listens, wait_for


@dataclasses.dataclass
class Fault:
    description: str
    # Each is "NAME NODE", or "NAME" if the alert concerns the whole cluster.
    alerts: tuple
    cause: typing.Callable


def fault(description, *alerts):
    return lambda cause: Fault(description, alerts, cause)


def cut(cluster, one, other):
    cluster.network.lose(EVERYTHING, [(one, other), (other, one)])


def damage_segments(folder):
    """Inverts a byte in the middle of the written part of each segment."""
    for segment in folder.rglob("*.segment"):
        content = segment.read_bytes().rstrip(b"\0")
        middle = len(content) // 2
        with open(segment, "r+b") as file:
            file.seek(middle)
            file.write(bytes([content[middle] ^ 0xFF]))


def known_index(cluster, slave):
    status = json.loads(cluster.call("rpc", "call", "SlaveStatus", "--node", slave))
    return int(status.get("mark", {}).get("applied_index", 0))


@fault("cut the link between the masters", "SfmedirMasterCutOff mcs-2")
def cut_masters(cluster):
    cut(cluster, "mcs-1", "mcs-2")


@fault("kill a master", "SfmedirMasterAway mcs-2", "SfmedirMasterLost mcs-2")
def kill_master(cluster):
    cluster.kill("mcs-2")


@fault("upload while a master is away", "SfmedirWitnessLogFills witness-1")
def fill_witness_log(cluster):
    # Tags are part of log entries: these take about 0.6 of the witness's 1 MiB.
    cluster.upload(12, *(f"--label=note-{number}={'x' * 1000}" for number in range(50)))


@fault("kill a second voter", "SfmedirNoLeader")
def kill_second_voter(cluster):
    cluster.kill("witness-1")


@fault(
    "damage the witness's journal", "SfmedirVoterStopped witness-1", "SfmedirWitnessAway witness-1"
)
def damage_journal(cluster):
    with cluster.stopped("witness-1"):
        damage_segments(cluster.disks["witness-1"].folder)
    endings = cluster.daemons["witness-1"].endings
    wait_for("the witness to exit with 74", lambda: 74 in {end.status for end in endings})


@fault("kill all voters", "SfmedirNoLeader")
def kill_voters(cluster):
    cluster.kill(*cluster.of_role(*VOTERS))


@fault("restore an older disk of one master", "SfmedirVoterRestored mcs-2")
def restore_master(cluster):
    cluster.copy_disks("mcs-2")
    cluster.upload(2)
    cluster.wait_until_well(WAIT_SECONDS)
    cluster.restore_disks("mcs-2")


@fault("restore older disks of all voters", "SfmedirMastersRestored")
def restore_voters(cluster):
    voters = cluster.of_role(*VOTERS)
    cluster.copy_disks(*voters)
    cluster.upload(2)
    # Masters send their last index to the slaves only when they poll them.
    index = max(line.get("applied_index", 0) for line in cluster.status())
    wait_for(
        f"all slaves to know entry {index}",
        lambda: [slave for slave in cluster.of_role("scs") if known_index(cluster, slave) < index],
        until=is_empty,
    )
    cluster.restore_disks(*voters)


@fault("change a row in one master's state", "SfmedirStatesDiffer")
def change_state(cluster):
    cluster.daemons["mcs-2"].stop()
    file = cluster.disks["mcs-2"].folder / "state.sqlite"
    with contextlib.closing(sqlite3.connect(file)) as state, state:
        state.execute("UPDATE sites SET maximum_files = 1")
    cluster.daemons["mcs-2"].start()
    # Only mcs-2 refuses these uploads. Each has two entries, and masters compare every 64th.
    cluster.upload(32)


@fault("set the term of only one voter", "SfmedirTermTooHigh witness-1")
def raise_term(cluster):
    program, words = cluster.daemons["witness-1"].program
    with cluster.stopped("witness-1"):
        cluster.programs.run(program.name, *words, "--set-term", 1 << 30)


@fault("delay each fsync by 400 ms", "SfmedirDiskSlow mcs-2")
def slow_disk(cluster):
    cluster.disks["mcs-2"].slow(400)
    cluster.upload(2)


@fault("write 64 MiB to a disk of 4 GiB", "SfmedirDiskFills kce-1")
def use_disk(cluster):
    cluster.disks["kce-1"].ballast.write_bytes(bytes(64 << 20))


@fault("fill a slave's disk", "SfmedirDiskFills scs-1", "SfmedirSlaveUnhealthy scs-1")
def fill_disk(cluster):
    disk = cluster.disks["scs-1"]
    shell("mount", "-o", "remount,size=16m", str(disk.folder))
    disk.fill()
    cluster.upload(2)


@fault("give a slave a bucket that is away", "SfmedirBucketBacklog scs-1")
def lose_bucket(cluster):
    cluster.upload(2)
    with cluster.stopped("scs-1"), open(cluster.folder / "cluster/config/scs-1.toml", "a") as file:
        file.write('[bucket]\nurl = "https://127.0.0.1:1/shadows"\nupload_after_seconds = 1\n')


@fault("kill two of five slaves", "SfmedirSlaveUnhealthy scs-3", "SfmedirFilesEndangered")
def kill_two_slaves(cluster):
    cluster.kill("scs-3", "scs-4")


@fault("kill two more slaves", "SfmedirFilesLost", "SfmedirJournalBehind")
def kill_more_slaves(cluster):
    cluster.kill("scs-1", "scs-2")


@fault("damage the last slave's segments", "SfmedirSlaveUnhealthy scs-5")
def damage_slave(cluster):
    # With other slaves, repair would replace the shadow within seconds, and no alert is needed.
    damage_segments(cluster.disks["scs-5"].folder)
    cluster.call("node", "scrub", "scs-5")


@fault("rotate a key, restore an older KCE", "SfmedirKeyStoreOutdated")
def restore_key_store(cluster):
    shutil.copytree(cluster.disks["kce-1"].folder, cluster.folder / "copies" / "kce-1")
    cluster.call("keys", "rotate", "image")
    # Masters fetch keys once a minute and at their start. Restarts save these minutes.
    masters = cluster.of_role("mcs")
    with cluster.stopped(*masters):
        pass
    cluster.wait_until_well(WAIT_SECONDS)
    cluster.restore_disks("kce-1")
    with cluster.stopped(*masters):
        # If the KCE is not ready yet, the alert comes a minute later.
        address = cluster.network.addresses["kce-1"]
        wait_for("the KCE to listen", lambda: listens(cluster.ports["kce-1"], address))


@fault("block renewal of an old certificate", "SfmedirCertificateExpires scs-5")
def block_renewal(cluster):
    cut(cluster, "scs-5", "kce-1")
    # All nodes have renewed the template's old certificates at their start.
    old = cluster.template.folder / "state" / "scs-5" / "identity"
    with cluster.stopped("scs-5"):
        shutil.copytree(old, cluster.disks["scs-5"].folder / "identity", dirs_exist_ok=True)


@fault("take emergency access", "SfmedirAuditAlarm kce-1")
def take_emergency_access(cluster):
    cluster.call("emergency", "--reason", "a test")


@fault("retire a key, restore the voters", "SfmedirKeysMissing")
def restore_retired_records(cluster):
    voters = cluster.of_role(*VOTERS)
    with cluster.stopped(*voters):
        for node in voters:
            shutil.copytree(cluster.disks[node].folder, cluster.folder / "copies" / node)
    cluster.wait_until_well(WAIT_SECONDS)
    cluster.call("keys", "rotate", "image")
    cluster.call("keys", "rewrap", "--wait")
    cluster.call("keys", "retire", "image", 1)
    cluster.restore_disks(*voters)


@fault(
    "kill the KCE and a user's daemon",
    "SfmedirDaemonDown kce-1", "SfmedirDaemonDown mu-1", "SfmedirJobFails scs-1",
)
def kill_daemons(cluster):
    cluster.kill("kce-1", "mu-1")


@fault("fill the disk of an audit journal", "SfmedirAuditFails mo-1", "SfmedirDaemonFails mo-1")
def fill_audit_disk(cluster):
    disk = cluster.disks["mo-1"]
    shell("mount", "-o", "remount,size=16m", str(disk.folder))
    disk.fill()
    # The entries must exceed the last page of the journal's file. Only --removed asks the owner.
    for _ in range(16):
        # The owner refuses the calls that it cannot record.
        with contextlib.suppress(Failure):
            cluster.call("ls", "--removed", "--purpose", "x" * 200)


@fault("export the audit to a missing socket", "SfmedirAuditFails mu-1")
def block_audit_export(cluster):
    file = cluster.folder / "cluster" / "config" / "mu-1.toml"
    table = f'[audit]\nsyslog_socket = "{cluster.folder}/missing"\n'
    with cluster.stopped("mu-1"):
        file.write_text(file.read_text() + table)


@fault("damage the state of a campaign", "SfmedirCampaignHalted coordinator-1")
def damage_campaign(cluster):
    folder = cluster.disks["coordinator-1"].folder / "campaigns" / "trial"
    with cluster.stopped("coordinator-1"):
        folder.mkdir(parents=True)
        (folder / "state").write_bytes(bytes(4096))


@fault("keep an old object and a message from the owner", "SfmedirGatewayBacklog gateway-1",
       "SfmedirMessagesWait gateway-1")
def strand_object(cluster):
    cluster.kill("mo-1")
    with cluster.stopped("gateway-1"):
        # The name begins with the time of arrival.
        (cluster.disks["gateway-1"].folder / "spool/1_41_00_object").write_bytes(bytes(200))
        (cluster.disks["gateway-1"].folder / "spool/2_41_01_message").write_bytes(bytes(200))


@fault("take away a PACS whose mirror is incomplete", "SfmedirMirrorBehind gateway-1",
       "SfmedirMirrorIncomplete gateway-1")
def lose_pacs(cluster):
    folder = cluster.disks["gateway-1"].folder / "spool-mirrors"
    table = ('[[pacs]]\ntitle = "OLD"\nfrom = ["127.0.0.1"]\naddress = "127.0.0.1:1"\n'
             'mirror = "always"\n')
    with cluster.stopped("gateway-1"):
        folder.mkdir(exist_ok=True)
        # A MirrorProgress of 1970, with one day that is compared and not complete.
        (folder / b"OLD".hex()).write_bytes(b"\x0a\x0c\x0a\x0820200105\x20\x01")
        with open(cluster.folder / "cluster/config/gateway-1.toml", "a") as file:
            file.write(table)


# Each scenario has a new cluster. Its faults add up: none is repaired.
SCENARIOS = {
    "master": [kill_master, fill_witness_log, kill_second_voter],
    "witness": [slow_disk, damage_journal, kill_voters],
    "disks": [use_disk, fill_disk, cut_masters],
    "slaves": [restore_master, kill_two_slaves, kill_more_slaves, damage_slave],
    "bucket": [lose_bucket, strand_object],
    "mirror": [lose_pacs],
    "state": [change_state, raise_term],
    "restore": [restore_voters, kill_daemons],
    "keys": [restore_key_store, block_renewal],
    "retired": [take_emergency_access, restore_retired_records],
    "audit": [fill_audit_disk, block_audit_export, damage_campaign],
}
