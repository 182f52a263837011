import Dispatch

/// Splits work between a fixed number of threads.
///
/// The split depends only on the number of lanes, so that every run adds up the same gradient.
package enum Lanes {
  /// The part of `count` items that belongs to one lane.
  package static func share(of count: Int, lane: Int, lanes: Int) -> Range<Int> {
    count * lane / lanes..<count * (lane + 1) / lanes
  }

  /// Calls `body` once for each lane, in parallel, and returns when all calls have returned.
  package static func inParallel(_ lanes: Int, _ body: @Sendable (Int) -> Void) {
    if lanes == 1 { return body(0) }
    DispatchQueue.concurrentPerform(iterations: lanes, execute: body)
  }
}

/// Memory in which each lane writes another part.
package struct SharedMemory: @unchecked Sendable {
  package let pointer: UnsafeMutablePointer<Float>
  package init(_ pointer: UnsafeMutablePointer<Float>) { self.pointer = pointer }
}
