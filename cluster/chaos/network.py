"""Connects the network namespaces of all nodes by a bridge, and drops packets.

Packets from A to B are dropped in B's namespace by A's address, so that each direction of each link
has its own loss.
"""

import itertools

from cluster.chaos.isolation import shell

HUB = "hub"
NUMBERS = itertools.count(1)
EVERYTHING = 100


class Network:
    def __init__(self, nodes):
        self.addresses = {node: f"10.77.0.{number}" for number, node in enumerate(nodes, 1)}
        self.lost = {}
        self.ports = []
        shell("ip", "link", "add", HUB, "type", "bridge")
        shell("ip", "link", "set", HUB, "up")
        for node in nodes:
            # Use new names in each network, because deleted namespaces disappear with a delay.
            self._add(node, f"port{next(NUMBERS)}")

    def _add(self, node, port):
        shell("ip", "netns", "add", node)
        self.ports.append((node, port))
        shell("ip", "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", node)
        shell("ip", "link", "set", port, "master", HUB, "up")
        shell(
            "ip",
            "-n",
            node,
            "-batch",
            "-",
            text=(
                f"link set lo up\naddress add {self.addresses[node]}/24 dev eth0\n"
                "link set eth0 up\n"
            ),
        )
        self._nft(
            node,
            "table inet chaos {\nchain arrivals {\n"
            "type filter hook input priority 0; policy accept;\n}\n}\n",
        )

    @staticmethod
    def connect_caller():
        """Lets this process and its children reach all nodes."""
        shell("ip", "address", "add", "10.77.0.254/24", "dev", HUB)

    def remove(self):
        for node, port in self.ports:
            shell("ip", "link", "delete", port)
            shell("ip", "netns", "delete", node)
        shell("ip", "link", "delete", HUB)

    @staticmethod
    def inside(node):
        """Returns the start of a command line that runs a command in a node's namespace."""
        return ["nsenter", f"--net=/run/netns/{node}"]

    def _nft(self, node, text):
        shell(*self.inside(node), "nft", "-f", "-", text=text)

    def lose(self, percent, links):
        """Sets the packet loss of these (sender, receiver) pairs. 0 heals them."""
        for link in links:
            self.lost[link] = percent
        for receiver in {receiver for _, receiver in links}:
            self._write_rules(receiver)

    def heal(self):
        links = [link for link, percent in self.lost.items() if percent]
        self.lose(0, links)
        self.lost = {}

    def _write_rules(self, receiver):
        rules = ["flush chain inet chaos arrivals"]
        for (sender, target), percent in self.lost.items():
            if target != receiver or not percent:
                continue
            chance = "" if percent >= EVERYTHING else f"numgen random mod 100 < {percent} "
            rules.append(
                f"add rule inet chaos arrivals ip saddr {self.addresses[sender]} {chance}drop"
            )
        self._nft(receiver, "\n".join(rules) + "\n")
