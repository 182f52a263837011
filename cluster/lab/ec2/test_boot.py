"""Boots the machines of docs/operate/ec2.md with cloud-init, and follows its steps 3 to 5.

Moto simulates S3 and the Parameter Store, and this file the metadata service. Permissions,
firewall, volumes and the slaves' buckets are not simulated. Needs root.
"""

import http.server
import logging
import re
import threading
import time

import pytest
from moto.server import ThreadedMotoServer

from cluster.chaos.isolation import shell
from cluster.lab.ec2.account import GUIDE, simulated_account
from cluster.lab.machines.guide import script
from cluster.lab.machines.machines import HUB, SUBNET, network_of_machines
from cluster.lab.machines.system import debian, dependencies

STEPS = ["### 3. Keys", "### 4. Tokens", "### 5. The first picture"]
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


def start_cloud(lab, machines, user_data, public_key):
    shell("ip", "address", "add", f"{GATEWAY}/24", "dev", HUB)
    shell("ip", "address", "add", METADATA, "dev", HUB)
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    cloud = ThreadedMotoServer(GATEWAY, 5000, verbose=False)
    cloud.start()
    lab.callback(cloud.stop)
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
    lab.callback(server.shutdown)


def follow_guide(lab, machines, user_data, packages):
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
    start_cloud(lab, machines, user_data, admin.run("cat .ssh/id_ed25519.pub").stdout)
    admin.put(*packages)
    bucket = re.search(r"s3://\S+", user_data["kce-1"])[0]
    admin.run(f"""aws configure set region eu-central-1
        mkdir packages; mv ./*.deb packages
        aws s3 mb {bucket}; aws s3 sync packages {bucket}""")
    began = time.monotonic()
    for node in user_data:
        machines[node].boot()
    for node in user_data:
        admin.retry(f"the report of {node}", f"ssh {node} test -s /run/report", 1200, pause=2)
        assert "SUCC" in admin.run(f"ssh {node} cat /run/report").stdout, node
    for step in STEPS:
        admin.run(script(GUIDE, step))
        print(f"  {time.monotonic() - began:6.1f} s after power-on: {step.lstrip('# ')}")


@pytest.fixture
def user_data():
    """The text for each machine. `make check WHAT=buckets` tests the role and the bucket."""
    with simulated_account() as account:
        texts = {node.name: node.user_data for node in account.nodes}
    nodes = re.search(r'nodes="([^"]*)"', GUIDE.read_text())[1]
    names = [node.split(":")[0] for node in nodes.split()]
    return {name: texts[name].replace("[ $role != scs ] ||", "true ||") for name in names}


@pytest.mark.timeout(2 * 3600)
def test_the_machines_form_a_cluster_and_delete_their_tokens(lab, namespaces, packages, user_data):
    system = debian(installed=["awscli", "cloud-init", "sudo", *dependencies(packages)])
    plan = [([name], system) for name in ("admin", *user_data)]
    with network_of_machines(lab, plan, "tail -n 15 /var/log/cloud-init-output.log") as machines:
        follow_guide(lab, machines, user_data, packages)
        tokens = "aws ssm get-parameters-by-path --path /sfmedir/join --query 'Parameters[].Name'"
        assert machines["admin"].run(f"{tokens} --output text").stdout.strip() == ""
