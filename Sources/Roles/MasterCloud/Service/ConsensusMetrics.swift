import Consensus
import Monitoring
import Raft

extension WitnessService {
  /// Adds the metrics of the witness's replicated log to the page.
  public func collect(into page: inout MetricsPage) async {
    let status = await voter.driver.status()
    status.collect(into: &page)
    page.gauge(
      "sfmedir_consensus_log_limit_bytes",
      "The size of the witness's log at which nothing can be stored while a master is away.",
      maximumLogBytes)
  }
}

extension ConsensusStatus {
  func collect(into page: inout MetricsPage) {
    let leads = leadership.role == .leader
    page.flag("sfmedir_consensus_leads", "Whether this voter leads.", leads)
    page.flag(
      "sfmedir_consensus_has_leader", "Whether this voter knows a leader.",
      leadership.leader != nil)
    page.gauge("sfmedir_consensus_term", "The current term.", leadership.term)
    page.gauge("sfmedir_consensus_last_index", "The last entry of the log.", last.index)
    page.gauge("sfmedir_consensus_commit_index", "The last committed entry.", commit)
    page.gauge("sfmedir_consensus_applied_index", "The last applied entry.", applied)
    page.gauge("sfmedir_consensus_log_bytes", "The size of the log.", logSizeBytes)
    page.flag(
      "sfmedir_consensus_halted", "Whether this voter takes no part until a restart.",
      haltReason != nil)
    let lost = lostEntriesThrough.map { $0 > last.index ? $0 - last.index : 0 } ?? 0
    page.gauge(
      "sfmedir_consensus_lost_entries", "Entries that this voter acknowledged and does not have.",
      lost)
    guard leads else { return }
    page.flag(
      "sfmedir_consensus_witness_full", "Whether the witness's log has reached its limit.",
      isWitnessFull)
    for peer in peers {
      let labels = [
        ("voter", peer.voter.id.name), ("kind", peer.voter.role == .witness ? "witness" : "mcs"),
      ]
      page.gauge(
        "sfmedir_consensus_lag_entries", "Entries that the other voter does not have.",
        last.index - min(peer.match, last.index), labels)
      page.gauge(
        "sfmedir_consensus_silent_seconds", "Time since the other voter's last answer.",
        Double(peer.millisecondsSinceHeard) / 1000, labels)
    }
  }
}
