extension UInt64 {
  /// Returns the sum, or the largest number if it overflows. For numbers that other nodes report.
  public func addingClamped(_ other: UInt64) -> UInt64 {
    let (sum, overflow) = addingReportingOverflow(other)
    return overflow ? .max : sum
  }
}
