import Base
import TestScheduling
import TestSupport
import Testing

@testable import Transport

/// Compares the queue with an array under random operations. The seed is printed.
@Suite(.calls) struct OutputQueueTests {
  @Test func outputKeepsItsOrder() {
    let entropy = SeededEntropy.announced()
    let buffers = LoopBuffers()
    for _ in 0..<20 {
      var queue = OutputQueue(buffers: buffers)
      var model: [UInt8] = []
      for _ in 0..<400 {
        switch entropy.uniform(below: 8) {
        case 0, 1, 2, 3:
          let bytes = entropy.bytes(1 + Int(entropy.uniform(below: 6000)))
          queue.reserve(bytes.count).copyBytes(from: bytes)
          model += bytes
        case 4:
          let bytes = entropy.bytes(20_000)
          let first = Int(entropy.uniform(below: 9000))
          let last = first + 1 + Int(entropy.uniform(below: 9000))
          queue.append(slice: bytes, from: first, to: last)
          model += bytes[first..<last]
        case 5, 6:
          let limit = 1 + Int(entropy.uniform(below: 12_000))
          Self.take(&queue, &model, limit)
        default:
          if entropy.uniform(below: 20) == 0 {
            queue.removeAll()
            model = []
          }
        }
        guard queue.count == model.count else {
          Issue.record("\(queue.count) bytes instead of \(model.count)")
          return
        }
      }
      while !model.isEmpty { Self.take(&queue, &model, 5000) }
      var rest: [UInt8] = []
      Self.take(&queue, &rest, 1)
      #expect(queue.capacity == 0, "an empty queue holds memory")
    }
  }

  private static func take(_ queue: inout OutputQueue, _ model: inout [UInt8], _ limit: Int) {
    var taken = 0
    let total = model.count
    let isTaken = queue.takeNext(limit: limit) { bytes, more in
      taken = bytes.count
      #expect(bytes.count > 0 && bytes.count <= limit)
      #expect(bytes.elementsEqual(model.prefix(bytes.count)))
      #expect(more == (bytes.count < total))
    }
    #expect(isTaken == (total > 0))
    model.removeFirst(taken)
  }

  /// Simulates a reader that never catches up. Data that was sent must be freed.
  @Test func aQueueThatIsNeverEmptyDoesNotGrow() {
    var queue = OutputQueue(buffers: LoopBuffers())
    _ = queue.reserve(50_000)
    for _ in 0..<20_000 {
      _ = queue.reserve(3000)
      queue.append(slice: [1, 2, 3], from: 0, to: 3)
      var left = 3003
      while left > 0 { _ = queue.takeNext(limit: left) { bytes, _ in left -= bytes.count } }
    }
    #expect(queue.count == 50_000)
    #expect(queue.capacity <= 256 << 10)
    queue.removeAll()
  }
}
