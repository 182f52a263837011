"""Fires each alert by a real fault, with real daemons and a real Prometheus. Needs root."""

import copy
import pathlib
import time

import pytest

from cluster.chaos.cluster import VOTERS, Programs, Template
from cluster.chaos.disks import compile_library, compile_slow_fsync
from cluster.chaos.isolation import own_network
from cluster.lab.alerts.faults import SCENARIOS
from cluster.lab.alerts.monitored import WAIT_SECONDS, MonitoredCluster
from cluster.lab.alerts.prometheus import FOR_SECONDS
from cluster.lab.harness import DEFAULT_MODEL, PROGRAMS, is_empty, wait_for

PAST_CLOCK = pathlib.Path(__file__).with_name("past_clock.c")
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
        "sfmedir_files": ["mcs-1"],
        "sfmedir_repair_pending_shadows": ["mcs-1"],
        "sfmedir_slave_reachable": ["mcs-1"],
        "sfmedir_store_shadows": cluster.of_role("scs"),
        "sfmedir_journal_copies": ["mcs-1"],
        "sfmedir_daemon_failing": cluster.roles,
    }
    return [
        f"{metric} of {node}"
        for metric, nodes in expected.items()
        for node in set(nodes) - cluster.nodes_with(metric)
    ]


@pytest.fixture(scope="module")
def template(namespaces, shared_lab):
    """A template that is created with a clock in the past, so that its certificates are old."""
    folder = shared_lab.folder()
    programs = Programs(PROGRAMS, checker=None, model=DEFAULT_MODEL)
    in_the_past = copy.copy(programs)
    in_the_past.environment = programs.environment | {
        "LD_PRELOAD": str(compile_library(PAST_CLOCK, folder)),
        "PAST_CLOCK_DAYS": str(TEMPLATE_AGE_DAYS),
    }
    template = Template(in_the_past, folder / "template", slaves=5,
                        options=["--training", "--pacs"])
    template.programs = programs
    return template


def fire(cluster, fault):
    alerts = cluster.prometheus.alerts
    expected = set(fault.alerts)
    wait_for(f"silence before '{fault.description}'", alerts, until=expected.isdisjoint,
             seconds=WAIT_SECONDS)
    began = time.monotonic()
    fault.cause(cluster)
    # A restart can fire an alert for a moment, so the alert must continue.
    wait_for(f"{sorted(expected)} after '{fault.description}'", lambda: alerts(["firing"]),
             until=expected.issubset, seconds=WAIT_SECONDS, lasting=2)
    for alert in fault.alerts:
        print(f"  {fault.description:40} {alert:36} fired, {time.monotonic() - began:.0f} s")


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_a_healthy_cluster_is_silent_and_each_fault_fires_its_alerts(lab, template, scenario):
    lab.enter_context(own_network())
    cluster = MonitoredCluster(template, lab.root / scenario, compile_slow_fsync(lab.root))
    lab.callback(cluster.remove)
    cluster.prepare(lab)
    wait_for("all metrics", lambda: missing_metrics(cluster), until=is_empty, seconds=WAIT_SECONDS)
    wait_for("silence", cluster.prometheus.alerts, until=is_empty, seconds=WAIT_SECONDS,
             lasting=FOR_SECONDS)
    for fault in SCENARIOS[scenario]:
        fire(cluster, fault)
