"""The cluster of docs/operate/ec2.md in an AWS account that moto simulates."""

import base64
import contextlib
import os
import re
from unittest import mock

import boto3
from moto import mock_aws

from cluster.lab.harness import ROOT

FOLDER = ROOT / "cluster/ec2"
GUIDE = ROOT / "docs/operate/ec2.md"
IMAGE = "/aws/service/debian/release/12/latest/amd64"


def create_stack(name, template, **parameters):
    """Creates a stack, and returns the identifiers of its resources by their names."""
    stacks = boto3.client("cloudformation")
    stacks.create_stack(
        StackName=name,
        # Moto does not know Debian's images.
        TemplateBody=(FOLDER / template).read_text().replace(IMAGE, "/image"),
        Capabilities=["CAPABILITY_IAM"],
        Parameters=[{"ParameterKey": k, "ParameterValue": v} for k, v in parameters.items()],
    )
    resources = stacks.describe_stack_resources(StackName=name)["StackResources"]
    # Moto does not know the endpoint for administrators: it has no identifier.
    return {part.get("LogicalResourceId"): part.get("PhysicalResourceId") for part in resources}


class Node:
    def __init__(self, name, role, zone):
        self.name = name
        self.role = role
        self.zone = zone
        self.resources = create_stack(name, "node.yaml", Node=name, Role=role, Zone=zone)
        data = boto3.client("ec2").describe_instance_attribute(
            InstanceId=self.resources["Machine"], Attribute="userData")
        text = base64.b64decode(data["UserData"]["Value"]).decode()
        # Moto has no wait conditions.
        self.user_data = text.replace("${Report}", "https://report.example")


class Account:
    def __init__(self):
        image = boto3.client("ec2").describe_images()["Images"][0]["ImageId"]
        boto3.client("ssm").put_parameter(Name="/image", Value=image, Type="String")
        self.shared = create_stack("cluster", "cluster.yaml")
        named = re.findall(r"\b(([a-z]+)-\d):([abc])\b", GUIDE.read_text())
        assert named, "the guide names no machines"
        self.nodes = [Node(*node) for node in dict.fromkeys(named)]


@contextlib.contextmanager
def simulated_account():
    """No call leaves this machine."""
    variables = {"AWS_ACCESS_KEY_ID": "none", "AWS_SECRET_ACCESS_KEY": "none",
                 "AWS_DEFAULT_REGION": "eu-central-1"}
    with mock.patch.dict(os.environ, variables), mock_aws():
        yield Account()
