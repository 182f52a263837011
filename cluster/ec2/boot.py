#!/usr/bin/env python3
"""Boots the machines of README.md with cloud-init, and follows its steps 3 to 6. Needs root.

    boot.py USER_DATA_FOLDER PACKAGES_FOLDER

The user data comes from check.py. Moto simulates S3 and the Parameter Store, and this file the
metadata service. Permissions, firewall, volumes and the slaves' buckets are not simulated.
"""

import http.server
import logging
import pathlib
import re
import sys
import threading
import time

from moto.server import ThreadedMotoServer

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / "chaos"), str(HERE.parent / "machines")]

from isolation import shell  # noqa: E402
from machines import HUB, SUBNET, MachineFailed, check_namespaces, run_machines, say  # noqa: E402
from steps import script  # noqa: E402
from system import debian, dependencies  # noqa: E402

STEPS = ["### 3. Keys", "### 4. Tokens", "### 5. The masters' log", "### 6. The first picture"]
# Both addresses exist only in the network namespace of the machines' bridge.
GATEWAY, METADATA = f"{SUBNET}.254", "169.254.169.254"
AWS = f"""#!/bin/sh
export AWS_ACCESS_KEY_ID=none AWS_SECRET_ACCESS_KEY=none
exec /usr/bin/aws --endpoint-url http://{GATEWAY}:5000 "$@"
"""
# It keeps what a machine reports to its stack.
CURL = "#!/bin/sh\ncat >/run/report\n"
# Debian's image has the user admin. No firmware tells cloud-init that it runs on EC2.
IMAGE = """
datasource_list: [Ec2]
datasource: {Ec2: {strict_id: false}}
locale: false
network: {config: disabled}
bootcmd: [mkdir -p /var/lib/sfmedir, mount --bind /var/lib/sfmedir /var/lib/sfmedir]
ssh_deletekeys: false
ssh_genkeytypes: [ed25519]
system_info: {default_user: {name: admin}}
"""


class MetadataService(http.server.BaseHTTPRequestHandler):
    """Answers from `server.values`, which has the paths and texts for each machine's address."""

    def do_GET(self):
        values = self.server.values[self.client_address[0]]
        _version, _, path = self.path.strip("/").partition("/")
        body = values.get(path, "").encode()
        self.send_response(200 if body else 404)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def start_cloud(machines, user_data, public_key):
    shell("ip", "address", "add", f"{GATEWAY}/24", "dev", HUB)
    shell("ip", "address", "add", METADATA, "dev", HUB)
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    ThreadedMotoServer(GATEWAY, 5000, verbose=False).start()
    server = http.server.ThreadingHTTPServer((METADATA, 80), MetadataService)
    server.values = {}
    for node, text in user_data.items():
        shell("ip", "-n", node, "route", "add", METADATA, "via", GATEWAY)
        server.values[machines[node].address] = {
            "user-data": text,
            "meta-data": "instance-id\npublic-keys/",
            "meta-data/instance-id": f"i-{node}",
            "meta-data/public-keys": "0=sfmedir",
            "meta-data/public-keys/0/openssh-key": public_key,
        }
    threading.Thread(target=server.serve_forever, daemon=True).start()


def follow_guide(machines, user_data, packages):
    for machine in machines.all:
        machine.write("usr/local/bin/aws", AWS, 0o755)
        machine.write("etc/cloud/cloud.cfg.d/image.cfg", IMAGE)
        machine.write("etc/apt/sources.list", "")
        machine.write("usr/local/bin/curl", CURL, 0o755)
    admin = machines["admin"]
    admin.write("etc/cloud/cloud-init.disabled", "")
    admin.write("etc/ssh/ssh_config.d/user.conf", "User admin\n")
    admin.boot()
    admin.wait_until_up()
    start_cloud(machines, user_data, admin.run("cat .ssh/id_ed25519.pub").stdout)
    admin.put(*packages)
    bucket = re.search(r"s3://\S+", user_data["kce-1"])[0]
    admin.run(f"""aws configure set region eu-central-1
        mkdir packages; mv ./*.deb packages
        aws s3 mb {bucket}; aws s3 sync packages {bucket}""")
    began = time.monotonic()
    for node in user_data:
        machines[node].boot()
    for node in user_data:
        admin.run(f"until ssh {node} true; do sleep 2; done")
    for node in user_data:
        admin.run(f"ssh {node} 'until [ -s /run/report ]; do sleep 1; done; grep SUCC /run/report'")
    for step in STEPS:
        admin.run(script(HERE / "README.md", step))
        say(f"{time.monotonic() - began:6.1f} s after power-on: {step.lstrip('# ')}")
    tokens = "aws ssm get-parameters-by-path --path /sfmedir/join --query 'Parameters[].Name'"
    if left := admin.run(f"{tokens} --output text").stdout.strip():
        raise MachineFailed(f"tokens were not deleted: {left}")


def without_bucket(file):
    """The user data of a machine. `make check WHAT=buckets` tests the role and the bucket."""
    return file.read_text().replace("[[ $1 != scs && ", "[[ ")


def main(data_folder, packages_folder):
    check_namespaces()
    nodes = re.search(r'nodes="([^"]*)"', (HERE / "README.md").read_text())[1]
    nodes = [node.split(":")[0] for node in nodes.split()]
    user_data = {node: without_bucket(data_folder / f"{node}.yaml") for node in nodes}
    packages = sorted(packages_folder.glob("*.deb"))
    system = debian(installed=["awscli", "cloud-init", "sudo", *dependencies(packages)])

    def body(machines):
        try:
            follow_guide(machines, user_data, packages)
        except MachineFailed as failure:
            machines.print_logs("tail -n 15 /var/log/cloud-init-output.log")
            say(failure)
            return 1
        return 0

    return run_machines([([name], system) for name in ("admin", *nodes)], body)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    sys.exit(main(*map(pathlib.Path, sys.argv[1:])))
