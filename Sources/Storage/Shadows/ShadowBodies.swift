/// Returns `byteCount` bytes, all of them written by `fill`. Nil if it returns false.
func makeBytes(_ byteCount: Int, fill: (UnsafeMutableRawBufferPointer) -> Bool) -> [UInt8]? {
  var isFilled = false
  let bytes = [UInt8](unsafeUninitializedCapacity: byteCount) { buffer, count in
    isFilled = fill(UnsafeMutableRawBufferPointer(start: buffer.baseAddress, count: byteCount))
    count = isFilled ? byteCount : 0
  }
  return isFilled ? bytes : nil
}

/// Returns `count` arrays of `byteCount` bytes, all of them written by `fill`.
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
        next(pointers + [buffer.baseAddress!])
        initialized = byteCount
      })
  }
  next([])
  // The innermost array is the last one and was appended first.
  return bodies.reversed()
}

/// Lends several arrays at once. None of them may be empty.
func withArrays<Result>(_ arrays: [[UInt8]], _ body: ([UnsafePointer<UInt8>]) -> Result) -> Result {
  func next(_ pointers: [UnsafePointer<UInt8>]) -> Result {
    if pointers.count == arrays.count { return body(pointers) }
    return arrays[pointers.count].withUnsafeBufferPointer { next(pointers + [$0.baseAddress!]) }
  }
  return next([])
}
