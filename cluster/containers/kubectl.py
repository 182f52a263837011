#!/usr/bin/env python3
"""Performs the kubectl commands of README.md with `podman kube play`, for check.sh.

Podman knows no StatefulSets, so this makes their pods. Volumes are folders below `volumes`, with
the owners and modes that Kubernetes gives them. Scheduling, disruption budgets, network policies
and liveness probes are not simulated.
"""

import functools
import json
import os
import pathlib
import shutil
import subprocess
import sys
import time

import yaml

VOLUMES = pathlib.Path("volumes").resolve()
MANIFEST = pathlib.Path("applied.yaml")
READY_SECONDS = 120


@functools.cache
def pods():
    """Returns the specification of each pod by its name."""
    found = {}
    for item in yaml.safe_load(MANIFEST.read_text())["items"]:
        if item["kind"] != "StatefulSet":
            continue
        spec = item["spec"]
        for index in range(spec.get("replicas", 1)):
            name = f"{item['metadata']['name']}-{spec['ordinals']['start'] + index}"
            found[name] = json.loads(json.dumps(spec["template"]["spec"]).replace("$(NODE)", name))
    return found


def play(name, spec, part):
    """Runs the "initContainers" or the "containers" of a pod, if its secrets exist."""
    sources = {"state": VOLUMES / name}
    for volume in spec["volumes"]:
        source = volume.get("secret", {}).get("secretName") or volume["configMap"]["name"]
        sources[volume["name"]] = VOLUMES / source
    sources["state"].mkdir(exist_ok=True)
    os.chown(sources["state"], 0, spec["securityContext"]["fsGroup"])
    sources["state"].chmod(0o2775)
    if not all(source.exists() for source in sources.values()):
        return
    paths = {}
    spec = spec | {"containers": spec[part], "initContainers": []}
    spec["restartPolicy"] = "Always" if part == "containers" else "Never"
    for container in spec["containers"]:
        container["image"] = os.environ["SFMEDIR_IMAGE"]
        container["imagePullPolicy"] = "Never"
        for key in ("livenessProbe", "startupProbe", "resources"):
            container.pop(key, None)
        for mount in container["volumeMounts"]:
            paths[mount["name"]] = sources[mount["name"]] / mount.pop("subPathExpr", "")
            mount["readOnly"] = mount["name"] != "state"
    spec["volumes"] = [{"name": key, "hostPath": {"path": str(paths[key])}} for key in paths]
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"{name}.example"}, "spec": spec}
    pathlib.Path(f"{name}.{part}").write_text(yaml.safe_dump(pod))
    podman("kube", "play", "--quiet", "--network=pods", f"{name}.{part}")


def play_missing_pods():
    for name in pods() if MANIFEST.exists() else []:
        if os.path.exists(f"{name}.containers"):
            continue
        # Podman 4.3 fails if a command enters an init container, so that gets a pod of its own.
        if "initContainers" in pods()[name]:
            if not os.path.exists(f"{name}.initContainers"):
                play(name, pods()[name], "initContainers")
            if not (VOLUMES / name / "initialized").exists():
                continue
            podman("wait", f"{name}.example-first-day")
            delete(name, "initContainers")
        play(name, pods()[name], "containers")


def delete(name, part):
    podman("pod", "rm", "--force", "--time=30", f"{name}.example")
    os.remove(f"{name}.{part}")


def podman(*arguments):
    subprocess.run(["podman", *arguments], stdout=subprocess.DEVNULL, check=True)


def create_volume(name, source):
    (VOLUMES / name).mkdir(parents=True)
    for file in source.iterdir() if source.is_dir() else [source]:
        shutil.copyfile(file, VOLUMES / name / file.name)


def execute(pod, command, container=None, options=()):
    container = container or pods()[pod]["containers"][0]["name"]
    return subprocess.call(["podman", "exec", *options, f"{pod}.example-{container}", *command])


def wait_until_ready(pod):
    script = "true"
    if probe := pods()[pod]["containers"][0].get("readinessProbe", {}).get("httpGet"):
        script = f"""exec 3<>/dev/tcp/{pod}.example/{probe["port"]}
            printf 'GET {probe["path"]} HTTP/1.1\\r\\nHost: {pod}\\r\\n\\r\\n' >&3
            head -n 1 <&3 | grep -q ' 200 '"""
    deadline = time.monotonic() + READY_SECONDS
    while execute(pod, ["bash", "-ec", script]) != 0:
        if time.monotonic() > deadline:
            sys.exit(f"kubectl.py: {pod} is not ready after {READY_SECONDS} s")
        time.sleep(1)


def main(arguments):
    os.umask(0o022)
    play_missing_pods()
    match arguments:
        case ["create" | "label", "namespace", *_] | ["config", *_]:
            pass
        case ["create", "secret" | "configmap", *_, name, source]:
            create_volume(name, pathlib.Path(source.removeprefix("--from-file=")))
        case ["apply", "--filename", file]:
            shutil.copyfile(file, MANIFEST)
        case ["delete", "pod", pod]:
            delete(pod, "containers")
        case ["wait", "--for=condition=Ready", _timeout, pod]:
            wait_until_ready(pod.removeprefix("pod/"))
        case ["exec", pod, "--", *command]:
            return execute(pod, command)
        case ["exec", "--stdin", pod, "--", *command]:
            return execute(pod, command, options=["--interactive"])
        case ["exec", pod, "--container", container, "--", *command]:
            return execute(pod, command, container)
        case _:
            sys.exit(f"kubectl.py: unknown command: {' '.join(arguments)}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
