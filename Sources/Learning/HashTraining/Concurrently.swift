import Base
import Dispatch

/// Runs `body` for each number on all cores and returns the results in order. Throws the first
/// error.
func concurrently<Result: Sendable, Failure: Error>(
  _ count: Int, _ body: @Sendable (Int) throws(Failure) -> Result
) throws(Failure) -> [Result] {
  let state = Locked<(results: [Int: Result], error: Failure?)>(([:], nil))
  DispatchQueue.concurrentPerform(iterations: count) { number in
    if state.withLock({ $0.error != nil }) { return }
    do throws(Failure) {
      let result = try body(number)
      state.withLock { $0.results[number] = result }
    } catch {
      state.withLock { $0.error = $0.error ?? error }
    }
  }
  let (results, error) = state.withLock { $0 }
  if let error { throw error }
  return (0..<count).compactMap { results[$0] }
}
