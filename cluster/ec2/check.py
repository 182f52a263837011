#!/usr/bin/env python3
"""Creates the cluster of README.md in a simulated AWS account (moto), and checks it.

Writes the user data of each machine to the folder that the argument names, as NODE.yaml, and the
script in it as NODE.sh. Exit status 0: no problems.
"""

import base64
import os
import pathlib
import re
import sys

import boto3
import yaml
from cfnlint.decode import cfn_yaml
from moto import mock_aws

HERE = pathlib.Path(__file__).resolve().parent
# The ports that each security group opens.
PORTS = {
    "Administrators": set(),
    "Node": {22, 9464},
    "Operator": set(),
    "KeyControl": {7400},
    "ImageOwner": {7403},
    "ImageUser": {7404},
    "Master": {7410},
    "Witness": {7410},
    "Slave": {7431},
    "WebServer": {7406, 7480},
    "Gateway": {7405, 2762, 11112},
    "Coordinator": {7407},
}
# The hospital's network may call these.
PUBLIC_PORTS = {7480, 2762, 11112}
IMAGE = "/aws/service/debian/release/12/latest/amd64"


def create_stack(name, template, **parameters):
    """Creates a stack, and returns the identifiers of its resources by their names."""
    stacks = boto3.client("cloudformation")
    stacks.create_stack(
        StackName=name,
        # Moto does not know Debian's images.
        TemplateBody=(HERE / template).read_text().replace(IMAGE, "/image"),
        Capabilities=["CAPABILITY_IAM"],
        Parameters=[{"ParameterKey": k, "ParameterValue": v} for k, v in parameters.items()],
    )
    resources = stacks.describe_stack_resources(StackName=name)["StackResources"]
    # Moto does not know the endpoint for administrators: it has no identifier.
    return {part.get("LogicalResourceId"): part.get("PhysicalResourceId") for part in resources}


def firewall_problems(shared):
    ec2 = boto3.client("ec2")
    for name, ports in PORTS.items():
        [group] = ec2.describe_security_groups(GroupIds=[shared[name]])["SecurityGroups"]
        rules = group["IpPermissions"]
        found = {rule["FromPort"] for rule in rules} | {rule["ToPort"] for rule in rules}
        if found != ports:
            yield f"{name} opens the ports {sorted(found)} instead of {sorted(ports)}"
        private = [rule for rule in rules if rule["FromPort"] not in PUBLIC_PORTS]
        if any(rule["IpRanges"] or rule["Ipv6Ranges"] for rule in private):
            yield f"{name} opens a port to addresses instead of roles"


def machine_problems(node, machine, zone):
    ec2 = boto3.client("ec2")
    if machine.get("PublicIpAddress"):
        yield f"{node} has a public address"
    if not machine["Placement"]["AvailabilityZone"].endswith(zone):
        yield f"{node} is not in the zone {zone}"
    disks = {disk["DeviceName"]: disk["Ebs"]["VolumeId"] for disk in machine["BlockDeviceMappings"]}
    if not ec2.describe_volumes(VolumeIds=[disks["/dev/xvda"]])["Volumes"][0]["Encrypted"]:
        yield f"{node} has a disk that is not encrypted"
    if "/dev/sdf" not in disks:
        yield f"{node} has no volume for its state"


def retention_problems():
    """Moto ignores these properties."""
    resources = cfn_yaml.load(HERE / "node.yaml")["Resources"]
    for name in ("Volume", "Bucket"):
        if not resources[name]["DeletionPolicy"].startswith("Retain"):
            yield f"{name} is deleted with its stack"
    if not resources["Volume"]["Properties"]["Encrypted"]:
        yield "the volume is not encrypted"


def write_user_data(folder, node, machine):
    data = boto3.client("ec2").describe_instance_attribute(
        InstanceId=machine["InstanceId"], Attribute="userData"
    )
    text = base64.b64decode(data["UserData"]["Value"]).decode()
    # Moto has no wait conditions.
    text = text.replace("${Report}", "https://report.example")
    (folder / f"{node}.yaml").write_text(text)
    (folder / f"{node}.sh").write_text(yaml.safe_load(text)["write_files"][0]["content"])


def main():
    folder = pathlib.Path(sys.argv[1])
    nodes = dict.fromkeys(
        re.findall(r"\b([a-z]+)(-\d):([abc])\b", (HERE / "README.md").read_text()))
    ec2 = boto3.client("ec2")
    image = ec2.describe_images()["Images"][0]["ImageId"]
    boto3.client("ssm").put_parameter(Name="/image", Value=image, Type="String")
    problems = [*firewall_problems(create_stack("cluster", "cluster.yaml"))]
    problems += retention_problems()
    if len({zone for role, _, zone in nodes if role in ("mcs", "witness")}) < 3:
        problems.append("masters and witness are not in three zones")
    for role, number, zone in nodes:
        node = role + number
        made = create_stack(node, "node.yaml", Node=node, Role=role, Zone=zone)
        if ("Bucket" in made) != (role in ("scs", "operator")):
            problems.append(f"{node} lacks its bucket, or has one without need")
        reservations = ec2.describe_instances(InstanceIds=[made["Machine"]])["Reservations"]
        [found] = reservations[0]["Instances"]
        problems += machine_problems(node, found, zone)
        write_user_data(folder, node, found)
    create_stack("mcs-9", "node.yaml", Node="mcs-9", Role="mcs", Zone="a", Size="small")
    for problem in problems:
        print(f"check.py: {problem}", file=sys.stderr)
    print(f"{len(nodes)} machines, {len(problems)} problems")
    return 1 if problems or not nodes else 0


if __name__ == "__main__":
    # No call leaves this machine.
    os.environ |= {"AWS_ACCESS_KEY_ID": "none", "AWS_SECRET_ACCESS_KEY": "none"}
    os.environ["AWS_DEFAULT_REGION"] = "eu-central-1"
    with mock_aws():
        sys.exit(main())
