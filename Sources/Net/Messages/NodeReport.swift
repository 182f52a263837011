extension NodeReport {
  /// Part of ``purgeProblem`` while a master cannot purge until a person acknowledges an alarm.
  public static let heldPurge = "kept while an alarm about loss is open"
}
