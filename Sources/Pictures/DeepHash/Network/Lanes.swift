import Dispatch

/// Splits work between a fixed number of threads, which are called lanes.
///
/// The split depends only on the number of lanes. So each run of a training adds its floating-point
/// numbers in the same order, and gets the same gradient.
package enum Lanes {
  /// Splits `count` items evenly between `lanes` threads, and returns the indices of the items for
  /// the thread with the number `lane`, from 0.
  package static func share(of count: Int, lane: Int, lanes: Int) -> Range<Int> {
    count * lane / lanes..<count * (lane + 1) / lanes
  }

  /// Calls `body` with each index below `lanes`, in parallel, and returns when all calls have
  /// returned.
  package static func inParallel(_ lanes: Int, _ body: @Sendable (Int) -> Void) {
    if lanes == 1 { return body(0) }
    DispatchQueue.concurrentPerform(iterations: lanes, execute: body)
  }
}

/// A pointer that parallel threads share. Each of them must write another part of the memory.
package struct SharedMemory: @unchecked Sendable {
  package let pointer: UnsafeMutablePointer<Float>
  package init(_ pointer: UnsafeMutablePointer<Float>) { self.pointer = pointer }
}
