#!/usr/bin/env python3
"""Fires each alert by a real fault, with real daemons and a real Prometheus.

Needs root. SFMEDIR_BIN is the folder with the programs, by default .build/release.
Exit status: 0 ok, 1 a check failed, 2 this machine cannot create namespaces, 64 usage,
130 interrupted.
"""

import copy
import os
import pathlib
import shutil
import signal
import sys
import tempfile
import time

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parent.parent / "chaos"))

# pylint: disable=wrong-import-position
from check import FOLDER, ROOT
from cluster import VOTERS, ClusterFailed, Programs, Template
from disks import compile_library, compile_slow_fsync
from faults import SCENARIOS
from isolation import IMPOSSIBLE, Impossible, run_alone
from monitored import MonitoredCluster, wait_until_none
from prometheus import FOR_SECONDS, shortened_rules

USAGE = 64
SCENARIO_SECONDS = 400
# Certificates last 7 days, and the alert comes 2 days before their end.
TEMPLATE_AGE_DAYS = 6


def missing_metrics(cluster):
    """Returns the documented metrics that Prometheus did not get from a healthy cluster."""
    expected = {
        "process_cpu_seconds_total": cluster.roles,
        "process_resident_memory_bytes": cluster.roles,
        'sfmedir_build_info{version!=""}': cluster.roles,
        "sfmedir_disk_free_bytes": cluster.roles,
        'sfmedir_rpc_calls_total{method!="",status!=""}': cluster.roles,
        'sfmedir_rpc_duration_seconds_bucket{method!=""}': cluster.roles,
        "sfmedir_certificate_expires_timestamp_seconds": cluster.roles,
        "sfmedir_audit_entries_total": cluster.roles,
        "sfmedir_fsync_seconds_bucket": cluster.of_role(*VOTERS, "scs"),
        "sfmedir_consensus_leads": cluster.of_role(*VOTERS),
        "sfmedir_consensus_term": cluster.of_role(*VOTERS),
        "sfmedir_consensus_log_bytes": cluster.of_role(*VOTERS),
        "sfmedir_consensus_log_limit_bytes": cluster.of_role("witness"),
        "sfmedir_consensus_lag_entries": ["mcs-1"],
        "sfmedir_images": ["mcs-1"],
        "sfmedir_repair_pending_shadows": ["mcs-1"],
        "sfmedir_slave_reachable": ["mcs-1"],
        "sfmedir_store_shadows": cluster.of_role("scs"),
        "sfmedir_key_store_backup_timestamp_seconds": cluster.of_role("kce"),
    }
    return [
        f"{metric} of {node}"
        for metric, nodes in expected.items()
        for node in set(nodes) - cluster.nodes_with(metric)
    ]


def alerts_of(scenarios):
    faults = [fault for name in scenarios for fault in SCENARIOS[name]]
    return {alert.split()[0] for fault in faults for alert in fault.alerts}


def old_template(programs, folder):
    """Creates the template with a clock in the past, so that its certificates are old."""
    in_the_past = copy.copy(programs)
    in_the_past.environment = programs.environment | {
        "LD_PRELOAD": str(compile_library(FOLDER / "past_clock.c", folder)),
        "PAST_CLOCK_DAYS": str(TEMPLATE_AGE_DAYS),
    }
    template = Template(in_the_past, folder / "template", slaves=5, options=["--coordinator"])
    template.programs = programs
    return template


def print_row(scenario, fault, alert, result):
    print(f"{scenario:9} {fault:36} {alert:33} {result}", flush=True)


def check_fault(cluster, scenario, fault):
    alerts, expected = cluster.prometheus.alerts, set(fault.alerts)
    wait_until_none("not silent before the fault", lambda: expected & alerts())
    began = time.monotonic()
    fault.cause(cluster)
    # A restart can fire an alert for a moment, so the alert must continue.
    wait_until_none("not firing", lambda: expected - alerts(["firing"]), seconds=2)
    for alert in fault.alerts:
        print_row(scenario, fault.description, alert, f"fired, {time.monotonic() - began:.0f} s")


def check_scenario(name, cluster):
    """Returns whether all faults fired their alerts. Removes the cluster."""
    step = "start a healthy cluster"
    try:
        cluster.prepare()
        wait_until_none("metrics are missing", lambda: missing_metrics(cluster))
        wait_until_none("not silent", cluster.prometheus.alerts, seconds=FOR_SECONDS)
        for fault in SCENARIOS[name]:
            step = fault.description
            check_fault(cluster, name, fault)
        return True
    except (ClusterFailed, OSError) as problem:
        print_row(name, step, "", f"FAILED\n    {problem}")
        return False
    finally:
        signal.alarm(0)
        cluster.remove()


def time_out(*_):
    raise ClusterFailed(f"not finished after {SCENARIO_SECONDS} s")


def check_all(names, programs, folder, rules):
    began = time.monotonic()
    signal.signal(signal.SIGALRM, time_out)
    signal.alarm(SCENARIO_SECONDS)
    passed = []
    try:
        template = old_template(programs, folder)
        slow_fsync = compile_slow_fsync(folder)
        print_row("scenario", "fault", "alert, silent before", "result")
        for name in names:
            signal.alarm(SCENARIO_SECONDS)
            if check_scenario(name, MonitoredCluster(template, folder / name, slow_fsync)):
                passed.append(name)
                shutil.rmtree(folder / name)
    except ClusterFailed as problem:
        print(f"fire_alerts.py: {problem}", file=sys.stderr, flush=True)
    print(
        f"total: {len(alerts_of(passed))} of {len(rules)} alerts fired; {len(passed)} of "
        f"{len(names)} scenarios passed; {time.monotonic() - began:.0f} s",
        flush=True,
    )
    return 0 if passed == names else 1


def fail(status, message):
    print(f"fire_alerts.py: {message}", file=sys.stderr)
    return status


def main():
    names = list(dict.fromkeys(sys.argv[1:] or SCENARIOS))
    if set(names) - set(SCENARIOS):
        return fail(USAGE, f"the arguments are scenarios: {', '.join(SCENARIOS)}\n\n{__doc__}")
    rules = {rule["alert"] for group in shortened_rules()["groups"] for rule in group["rules"]}
    if missing := rules - alerts_of(SCENARIOS):
        return fail(1, f"no fault fires {', '.join(sorted(missing))}; add one to faults.py")
    try:
        programs = Programs(
            pathlib.Path(os.environ.get("SFMEDIR_BIN") or ROOT / ".build/release").resolve(),
            checker=None,
            model=os.environ.get("SFMEDIR_MODEL") or ROOT / "Models/default.safetensors",
        )
    except ClusterFailed as problem:
        return fail(USAGE, problem)
    folder = pathlib.Path(tempfile.mkdtemp(prefix="alerts-", dir=os.getcwd()))
    try:
        status = run_alone(lambda: check_all(names, programs, folder, rules))
    except Impossible as problem:
        status = fail(IMPOSSIBLE, problem)
    if status not in (0, IMPOSSIBLE, 128 + signal.SIGINT):
        return fail(status, f"logs and samples: {folder}")
    shutil.rmtree(folder)
    return status


if __name__ == "__main__":
    sys.exit(main())
