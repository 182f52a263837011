import Base

/// Returns `byteCount` bytes, all of them written by `fill`.
func makeBytes(
  _ byteCount: Int, fill: (UnsafeMutableRawBufferPointer) throws(ShadowError) -> Void
) throws(ShadowError) -> [UInt8] {
  var failure: ShadowError?
  let bytes = [UInt8](unsafeUninitializedCapacity: byteCount) { buffer, count in
    preferLargePages(UnsafeMutableRawBufferPointer(buffer))
    // After an error, no byte counts as written.
    do throws(ShadowError) {
      try fill(UnsafeMutableRawBufferPointer(buffer))
      count = byteCount
    } catch { failure = error }
  }
  if let failure { throw failure }
  return bytes
}

/// Lends the bodies of all shadows at once. None of them may be empty.
func withBodies<Failure: Error>(
  _ shadows: [Shadow], _ body: ([UnsafePointer<UInt8>]) throws(Failure) -> Void
) throws(Failure) {
  try withArrays(shadows.map(\.body), body)
}

/// Lends several arrays at once. None of them may be empty.
func withArrays<Result, Failure: Error>(
  _ arrays: [[UInt8]], _ body: ([UnsafePointer<UInt8>]) throws(Failure) -> Result
) throws(Failure) -> Result {
  func next(_ pointers: [UnsafePointer<UInt8>]) throws(Failure) -> Result {
    if pointers.count == arrays.count { return try body(pointers) }
    return try arrays[pointers.count].withUnsafeBufferPointer { array throws(Failure) in
      try next(pointers + [array.baseAddress!])
    }
  }
  return try next([])
}

extension UnsafeMutableRawBufferPointer {
  /// Returns a part of the buffer, shortened at its end.
  func part(from start: Int, byteCount: Int) -> UnsafeMutableRawBufferPointer {
    let start = Swift.min(start, count)
    return UnsafeMutableRawBufferPointer(
      rebasing: self[start..<Swift.min(start + byteCount, count)])
  }
}
