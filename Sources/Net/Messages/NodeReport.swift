extension NodeReport {
  /// The text that a master puts into ``purgeProblem`` while an alarm about possible data loss is
  /// open. The master keeps deleted bytes in its files until a person acknowledges the alarm.
  /// Clients use this text to distinguish that case from a purge that is still running.
  public static let heldPurge = "kept while an alarm about loss is open"
}
