extension NodeReport {
  /// The text that a master puts into ``purgeProblem`` if it may not remove deleted bytes from its
  /// files yet, because nobody has acknowledged an alarm about possibly lost data. Clients look for
  /// this text to tell that case from a purge that is still running.
  public static let heldPurge = "kept while an alarm about loss is open"
}
