import MasterState
import Messages
import Monitoring

extension MasterService {
  /// Adds the metrics of the replicated log and of the master's alarms to the page. The leader also
  /// adds those of objects, repair and slaves.
  public func collect(into page: inout MetricsPage) async {
    let status = await voter.driver.status()
    status.collect(into: &page)
    page.flag(
      "sfmedir_states_differ", "Whether the masters' states differ.", !comparison.alarm.isEmpty)
    page.flag(
      "sfmedir_state_outdated", "Whether the masters were restored from an older copy.",
      !restores.alarm.isEmpty)
    page.flag(
      "sfmedir_key_store_outdated", "Whether the KCE's key store is an older copy.",
      !keys.alarm.isEmpty)
    // Other masters have no current figures, and sums over all masters would count twice.
    guard status.leadership.role == .leader else { return }
    if let counts = try? await state.counts() {
      page.gauge("sfmedir_files", "Stored files.", counts.files)
      page.gauge("sfmedir_files_bytes", "The size of stored files.", counts.fileBytes)
      page.gauge("sfmedir_shadows", "Shadows of stored files.", counts.shadows)
      page.gauge("sfmedir_pending_uploads", "Uploads in progress.", counts.pendingUploads)
      page.gauge(
        "sfmedir_pending_deletions", "Shadows that slaves must delete.", counts.pendingDeletions)
    }
    if let missing = try? await state.read({ [keys] in try $0.keyTable.missing(in: keys.ring) }) {
      page.gauge(
        "sfmedir_missing_keys", "Keys that records need, and that are lost or destroyed.",
        UInt64(missing.count))
    }
    if let journal = try? await journal.status() {
      page.gauge(
        "sfmedir_journal_copies", "Slaves with the whole journal.", UInt64(journal.completeCopies))
      page.gauge(
        "sfmedir_journal_needed_copies", "Slaves that a change must reach.",
        UInt64(journal.neededCopies))
    }
    repair.progress.status.collect(into: &page)
    for slave in slaves.summary([:]) { slave.collect(into: &page) }
  }
}

extension RepairStatus {
  fileprivate func collect(into page: inout MetricsPage) {
    page.gauge(
      "sfmedir_repair_lost_files", "Files with too few good shadows to restore them.", lostFiles)
    page.gauge(
      "sfmedir_repair_pending_files", "Files with missing shadows, or shadows that move.",
      pendingFiles)
    page.gauge(
      "sfmedir_repair_pending_shadows", "Shadows to rebuild or to move.", pendingShadows)
    page.gauge("sfmedir_repair_pending_bytes", "The size of these shadows.", pendingBytes)
    page.gauge(
      "sfmedir_repair_waiting_shadows", "Missing shadows that no slave can take.", waitingShadows)
    if pendingFiles > 0 {
      page.gauge(
        "sfmedir_repair_fewest_losses_survived",
        "How many further lost shadows the most endangered object survives.",
        UInt64(fewestLossesSurvived))
    }
    page.counter("sfmedir_repair_rebuilt_shadows_total", "Rebuilt shadows.", rebuiltShadows)
    page.counter("sfmedir_repair_copied_shadows_total", "Copied shadows.", copiedShadows)
    page.counter("sfmedir_repair_written_bytes_total", "The size of both.", madeBytes)
  }
}

extension SlaveHealth {
  fileprivate func collect(into page: inout MetricsPage) {
    let labels = [("slave", node)]
    page.flag("sfmedir_slave_reachable", "Whether the slave answers.", reachable, labels)
    page.flag(
      "sfmedir_slave_distrusted", "Whether the slave lost shadows and gets no new ones.",
      distrusted, labels)
    page.flag("sfmedir_slave_read_only", "Whether the slave stores nothing.", readOnly, labels)
    page.gauge(
      "sfmedir_slave_bad_shadows", "Shadows that the slave cannot read.", badShadows, labels)
    page.gauge(
      "sfmedir_slave_unknown_shadows", "Shadows on the slave that no object has.", unknownShadows,
      labels)
    page.gauge("sfmedir_slave_stored_bytes", "The size of its shadows.", storedBytes, labels)
    page.gauge("sfmedir_slave_free_bytes", "Free space on its disk.", freeBytes, labels)
    page.gauge(
      "sfmedir_slave_reserve_bytes", "With less free space it gets no new files.", reserveBytes,
      labels)
    page.time(
      "sfmedir_slave_last_audit_timestamp_seconds",
      "When its shadows were last compared with the placements.",
      milliseconds: lastAuditMilliseconds, labels)
  }
}
