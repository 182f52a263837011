import Base
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct LookaheadTests {
  private struct Failure: Error {}

  @Test func laterElementsLoadWhileTheFirstWaitsAndStillComeInOrder() async throws {
    let gate = Gate()
    let begun = Locked<Set<Int>>([])
    let squares = Task {
      var all: [Int] = []
      let loaded = (0..<10).loading(atOnce: 3) { number in
        begun.withLock { _ = $0.insert(number) }
        if number == 0 { await gate.wait() }
        return number * number
      }
      for try await (_, square) in loaded { all.append(square) }
      return all
    }
    await eventually { begun.withLock { $0.count } >= 3 }
    #expect(begun.withLock { $0 } == [0, 1, 2])
    await gate.open()
    #expect(try await squares.value == (0..<10).map { $0 * $0 })
  }

  @Test func anErrorIsThrownAtTheTurnOfItsElement() async throws {
    let loaded = [1, 2, 3].loading { number in
      if number == 2 { throw Failure() }
      return number
    }
    #expect(try await loaded.next()?.1 == 1)
    await #expect(throws: Failure.self) { try await loaded.next() }
    #expect(try await loaded.next()?.1 == 3)
    #expect(try await loaded.next() == nil)
  }

  @Test(arguments: [(true, 0), (false, 7)])
  func theEndOfTheLoopCancelsTheRemainingLoads(mayEndEarly: Bool, remaining: Int) async throws {
    let cancelled = Locked(0)
    for try await _ in (0..<100).loading(
      mayEndEarly: mayEndEarly,
      { number in
        if number == 0 { return }
        await Wakeup().wait(atMost: .seconds(3600), on: Runtime.clock)
        cancelled.withLock { $0 += 1 }
      })
    { break }
    await eventually { cancelled.withLock { $0 } == remaining }
  }
}
