"""Follows erasures to their end."""

from cluster.lab.harness import wait_for

# For the slaves' configuration.
NO_DELAY = "undo_days = 0\n"


def finish_erasures(cluster, meanwhile=lambda: None):
    """Acknowledges their alarms, and returns the last completed receipt."""

    def listed():
        meanwhile()
        cluster.command("admin", "acknowledge", check=False)
        return cluster.command("admin", "erasure", "list")

    wait_for("the end of all erasures",
             lambda: all(line["state"] == "finished" for line in listed()), seconds=300)
    return listed()[-1]["receipt"]


def erase_fully(cluster, subject):
    cluster.command("rm", "--erase", subject)
    return finish_erasures(cluster)
