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

/// Returns `count` arrays of `byteCount` bytes. `fill` writes every byte that is used later.
///
/// Each array is created inside the initializer of the previous one, so that no byte is written
/// twice.
func makeBodies(
  count: Int, byteCount: Int, fill: ([UnsafeMutablePointer<UInt8>]) -> Void
) -> [[UInt8]] {
  var bodies: [[UInt8]] = []
  func next(_ pointers: [UnsafeMutablePointer<UInt8>]) {
    if pointers.count == count { return fill(pointers) }
    bodies.append(
      [UInt8](unsafeUninitializedCapacity: byteCount) { buffer, initialized in
        preferLargePages(UnsafeMutableRawBufferPointer(buffer))
        next(pointers + [buffer.baseAddress!])
        initialized = byteCount
      })
  }
  next([])
  // The innermost array is the last one and was appended first.
  return bodies.reversed()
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
