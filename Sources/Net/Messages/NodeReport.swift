extension NodeReport {
  /// The phrase by which clients recognize in ``purgeProblem`` that a master cannot finish a purge
  /// yet: nothing is deleted until a person acknowledges an alarm about possibly lost data.
  public static let heldPurge = "kept while an alarm about loss is open"
}
