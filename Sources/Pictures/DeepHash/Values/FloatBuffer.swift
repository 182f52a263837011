/// Owned, 64-byte aligned memory for single-precision numbers.
///
/// The memory is not initialised. The owner decides whether several threads may use it: weights are
/// never written after construction, and a workspace belongs to one call at a time.
package final class FloatBuffer {
  package let pointer: UnsafeMutablePointer<Float>
  package let count: Int

  /// Size of a cache line. The vector kernels are fastest on aligned lines.
  private static let alignmentBytes = 64

  package init(count: Int) {
    precondition(count >= 0, "negative count \(count)")
    let (sizeBytes, overflow) = count.multipliedReportingOverflow(by: MemoryLayout<Float>.stride)
    precondition(!overflow, "\(count) floats do not fit the address space")
    let raw = UnsafeMutableRawPointer.allocate(
      byteCount: max(sizeBytes, 1), alignment: Self.alignmentBytes)
    self.pointer = raw.bindMemory(to: Float.self, capacity: max(count, 1))
    self.count = count
  }

  package convenience init(_ values: [Float]) {
    self.init(count: values.count)
    pointer.update(from: values, count: values.count)
  }

  deinit { UnsafeMutableRawPointer(pointer).deallocate() }

  /// A copy of all numbers in the buffer.
  package var values: [Float] {
    withExtendedLifetime(self) { Array(UnsafeBufferPointer(start: pointer, count: count)) }
  }
}
