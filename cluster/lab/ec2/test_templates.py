"""The templates of cluster/ec2 in a simulated account: `make check WHAT=ec2 STEPS=templates`."""

import fnmatch
import json
import sys
from pathlib import Path

import boto3
import cfnlint
import pytest
import yaml
from cfnlint.decode import cfn_yaml

from cluster.lab.ec2.account import FOLDER, simulated_account
from cluster.lab.harness import run

# The ports that each security group opens.
PORTS = {
    "Administrators": set(),
    "Node": {22, 9464},
    "Operator": set(),
    "KeyControl": {7400},
    "ImageOwner": {7403, 7408},
    "ImageUser": {7404},
    "Master": {7410},
    "Witness": {7410},
    "Slave": {7431},
    "WebServer": {7406, 7480},
    "Gateway": {7405, 2575, 2576, 2762, 11112},
    "Coordinator": {7407},
}
# The hospital's network may call these.
PUBLIC_PORTS = {7480, 2575, 2576, 2762, 11112}


@pytest.fixture(scope="module")
def account():
    with simulated_account() as made:
        yield made


@pytest.fixture(scope="module")
def cloud_init(tmp_path_factory):
    """The folder of its modules. An installed cloud-init would configure this machine."""
    folder = tmp_path_factory.mktemp("cloud-init")
    run("apt-get", "download", "-qq", "cloud-init", cwd=folder)
    run("dpkg-deb", "-x", *folder.glob("*.deb"), folder)
    return folder / "usr/lib/python3/dist-packages"


def test_the_linter_accepts_the_templates():
    run(Path(sys.executable).with_name("cfn-lint"), "--regions", "eu-central-1",
        "--template", *FOLDER.glob("*.yaml"))


@pytest.mark.parametrize("name", PORTS)
def test_a_security_group_opens_only_its_ports_and_only_to_roles(account, name):
    ec2 = boto3.client("ec2")
    [group] = ec2.describe_security_groups(GroupIds=[account.shared[name]])["SecurityGroups"]
    rules = group["IpPermissions"]
    assert {rule["FromPort"] for rule in rules} | {rule["ToPort"] for rule in rules} == PORTS[name]
    private = [rule for rule in rules if rule["FromPort"] not in PUBLIC_PORTS]
    assert [rule for rule in private if rule["IpRanges"] or rule["Ipv6Ranges"]] == []


def test_volume_and_bucket_outlast_their_stack_and_the_volume_is_encrypted():
    """Moto ignores these properties."""
    resources = cfn_yaml.load(FOLDER / "node.yaml")["Resources"]
    assert resources["Volume"]["DeletionPolicy"].startswith("Retain")
    assert resources["Bucket"]["DeletionPolicy"].startswith("Retain")
    assert resources["Volume"]["Properties"]["Encrypted"]


def test_a_bucket_is_locked_for_the_undo_days_and_its_slave_cannot_bypass_that():
    """Moto ignores these properties."""
    template = cfn_yaml.load(FOLDER / "node.yaml")
    bucket = template["Resources"]["Bucket"]["Properties"]
    assert bucket["ObjectLockEnabled"]["Fn::If"][:2] == ["HasLock", True]
    retention = bucket["ObjectLockConfiguration"]["Fn::If"][1]["Rule"]["DefaultRetention"]
    assert retention == {"Mode": "GOVERNANCE", "Days": {"Ref": "LockDays"}}
    assert template["Parameters"]["LockDays"]["Default"] == 14
    policy = template["Resources"]["Permissions"]["Properties"]["Policies"][0]["PolicyDocument"]
    actions = policy["Statement"][-1]["Fn::If"][1]["Action"]

    def may(action):
        return any(fnmatch.fnmatch(f"s3:{action}", allowed) for allowed in actions)

    assert all(map(may, ["GetObjectRetention", "PutObjectRetention", "DeleteObjectVersion"]))
    assert not may("BypassGovernanceRetention") and not may("PutBucketObjectLockConfiguration")


def test_each_region_has_the_default_instance_types():
    machine = cfn_yaml.load(FOLDER / "node.yaml")["Resources"]["Machine"]["Properties"]
    wanted = set(machine["InstanceType"]["Fn::If"][2]["Fn::If"][1:])
    lists = Path(cfnlint.__file__).parent / "data/schemas/extensions/aws_ec2_instance"
    regions = json.loads((lists / "instancetype_enum.json").read_text())
    lacking = [name for name, region in regions.items()
               if "-" in name and not wanted <= set(region["enum"])]
    assert len(regions) > 10 and not lacking


def test_the_voters_are_in_three_zones(account):
    assert len({node.zone for node in account.nodes if node.role in ("mcs", "witness")}) == 3


def test_only_slaves_have_a_bucket(account):
    for node in account.nodes:
        assert ("Bucket" in node.resources) == (node.role == "scs"), node.name


def test_each_machine_is_private_and_encrypted_and_has_a_volume_in_its_zone(account):
    ec2 = boto3.client("ec2")
    for node in account.nodes:
        found = ec2.describe_instances(InstanceIds=[node.resources["Machine"]])
        [machine] = found["Reservations"][0]["Instances"]
        assert not machine.get("PublicIpAddress"), node.name
        assert machine["Placement"]["AvailabilityZone"].endswith(node.zone), node.name
        disks = {one["DeviceName"]: one["Ebs"] for one in machine["BlockDeviceMappings"]}
        [system] = ec2.describe_volumes(VolumeIds=[disks["/dev/xvda"]["VolumeId"]])["Volumes"]
        assert system["Encrypted"], node.name
        assert "/dev/sdf" in disks, node.name
    print(f"  {len(account.nodes)} machines")


@pytest.mark.parametrize("role", ["kce", "mo", "mu", "web", "gateway"])
def test_two_of_each_are_in_different_zones(account, role):
    assert len({node.zone for node in account.nodes if node.role == role}) == 2


def test_cloud_init_and_shellcheck_accept_the_user_data(account, cloud_init, tmp_path):
    for node in account.nodes:
        config = tmp_path / f"{node.name}.yaml"
        config.write_text(node.user_data)
        run(sys.executable, "-m", "cloudinit.cmd.main", "schema", "--config-file", config,
            cwd=cloud_init)
        script = config.with_suffix(".sh")
        script.write_text(yaml.safe_load(node.user_data)["write_files"][0]["content"])
        run("shellcheck", script)
