extension Array {
  /// Splits the array into consecutive parts with at most `size` elements.
  package func parts(of size: Int) -> [[Element]] {
    stride(from: 0, to: count, by: size).map { Array(self[$0...].prefix(size)) }
  }

  /// Splits the array into consecutive parts of at most `limit` bytes. A larger element is a part
  /// of its own.
  package func parts(ofBytes limit: Int, sizeBytes: (Element) -> Int) -> [[Element]] {
    var parts: [[Element]] = []
    var room = 0
    for element in self {
      let size = sizeBytes(element)
      if parts.isEmpty || size > room {
        parts.append([])
        room = limit
      }
      parts[parts.count - 1].append(element)
      room -= size
    }
    return parts
  }
}
