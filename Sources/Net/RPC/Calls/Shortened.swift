extension String {
  /// Returns the longest prefix of at most `limit` bytes of UTF-8, cut between scalars.
  ///
  /// `prefix(_:)` counts characters. It does not bound text of a peer, because a character may have
  /// any number of combining marks.
  public func shortened(toBytes limit: Int) -> String {
    guard utf8.count > limit else { return self }
    var end = utf8.index(utf8.startIndex, offsetBy: limit)
    while utf8[end] & 0xc0 == 0x80 { end = utf8.index(before: end) }
    return String(self[..<end])
  }
}
