extension UInt64 {
  /// Returns the sum, or `UInt64.max` if it overflows. Use it for numbers that other nodes report.
  public func addingClamped(_ other: UInt64) -> UInt64 {
    let (sum, overflow) = addingReportingOverflow(other)
    return overflow ? .max : sum
  }
}
