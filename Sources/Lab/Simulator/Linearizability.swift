/// The sequential behaviour of an object.
protocol SequentialModel {
  associatedtype State: Hashable
  associatedtype Input
  associatedtype Output

  var initial: State { get }
  /// Returns the state after the operation, or nil if it cannot have this output in this state.
  /// - Parameter output: nil if it is unknown, which allows any output.
  func apply(_ input: Input, _ output: Output?, to state: State) -> State?
}

/// An operation of a client in a history.
struct Operation<Input, Output> {
  var client: UInt64
  var input: Input
  /// The answer, or nil if the client got none. Without an answer, the operation may take effect at
  /// any later time, or never.
  var output: Output?
  var invoked: UInt64
  /// The time of the answer. It is ignored without an output, unless the operation is optional.
  var completed: UInt64
  /// Whether an operation without an output must take effect before `completed`, or never.
  var isOptional = false
}

/// Checks whether a concurrent history is linearizable (Herlihy and Wing, 1990): whether each
/// operation can take effect at one moment between its call and its answer.
///
/// Uses the search by Wing and Gong with Lowe's cache of visited states (2017).
struct LinearizabilityChecker<Model: SequentialModel> {
  typealias Call = Operation<Model.Input, Model.Output>

  enum Verdict: Equatable, Sendable {
    case linearizable
    /// No order explains the outputs. `unplaced` has the operations that the best attempt could not
    /// place, by their index in the history.
    case violated(unplaced: [Int])
    /// The search exceeded its maximum number of steps.
    case undecided
  }

  private struct Tried: Hashable {
    var done: [UInt64]
    var state: Model.State
  }

  let model: Model
  var maximumSteps = 5_000_000

  /// A doubly linked list of calls and answers in order of time.
  private struct Timeline {
    var next: [Int]
    var previous: [Int]
    /// For each event, the index of its operation in the history.
    let operation: [Int]
    let isAnswer: [Bool]
    let callEvent: [Int]
    let answerEvent: [Int]
    static var sentinel: Int { 0 }

    init(_ calls: [Call]) {
      var events: [(time: UInt64, isAnswer: Bool, operation: Int)] = []
      for (number, call) in calls.enumerated() {
        events.append((call.invoked, false, number))
        let isOpen = call.output == nil && !call.isOptional
        events.append((isOpen ? .max : call.completed, true, number))
      }
      // At equal times calls come first, which allows more orders.
      events.sort {
        ($0.time, $0.isAnswer ? 1 : 0, $0.operation) < ($1.time, $1.isAnswer ? 1 : 0, $1.operation)
      }
      operation = [-1] + events.map(\.operation)
      isAnswer = [false] + events.map(\.isAnswer)
      var callEvent = [Int](repeating: 0, count: calls.count)
      var answerEvent = callEvent
      for (position, event) in events.enumerated() {
        if event.isAnswer {
          answerEvent[event.operation] = position + 1
        } else {
          callEvent[event.operation] = position + 1
        }
      }
      self.callEvent = callEvent
      self.answerEvent = answerEvent
      next = Array(1...events.count) + [-1]
      previous = Array(-1..<events.count)
    }

    mutating func remove(_ operation: Int) {
      for event in [callEvent[operation], answerEvent[operation]] {
        next[previous[event]] = next[event]
        if next[event] >= 0 { previous[next[event]] = previous[event] }
      }
    }

    mutating func restore(_ operation: Int) {
      for event in [answerEvent[operation], callEvent[operation]] {
        next[previous[event]] = event
        if next[event] >= 0 { previous[next[event]] = event }
      }
    }
  }

  func check(_ calls: [Call]) -> Verdict {
    guard !calls.isEmpty else { return .linearizable }
    var timeline = Timeline(calls)
    var state = model.initial
    var done = [UInt64](repeating: 0, count: (calls.count + 63) / 64)
    var tried: Set<Tried> = []
    var stack: [(operation: Int, before: Model.State, isLeftOut: Bool)] = []
    var answered = calls.count { $0.output != nil }
    var best: (unplaced: Int, done: [UInt64]) = (.max, done)
    var event = timeline.next[Timeline.sentinel]
    for _ in 0..<maximumSteps {
      // Operations without an answer need not have taken effect.
      if answered == 0 { return .linearizable }
      if event >= 0 && !timeline.isAnswer[event] {
        let operation = timeline.operation[event]
        let call = calls[operation]
        if let after = model.apply(call.input, call.output, to: state) {
          done[operation / 64] |= 1 << UInt64(operation % 64)
          if tried.insert(Tried(done: done, state: after)).inserted {
            stack.append((operation, state, false))
            state = after
            if call.output != nil { answered -= 1 }
            timeline.remove(operation)
            event = timeline.next[Timeline.sentinel]
            if answered < best.unplaced { best = (answered, done) }
            continue
          }
          done[operation / 64] &= ~(1 << UInt64(operation % 64))
        }
        event = timeline.next[event]
        continue
      }
      // An optional operation that found no place before its end is left out.
      if event >= 0, calls[timeline.operation[event]].isOptional {
        let operation = timeline.operation[event]
        done[operation / 64] |= 1 << UInt64(operation % 64)
        if tried.insert(Tried(done: done, state: state)).inserted {
          stack.append((operation, state, true))
          timeline.remove(operation)
          event = timeline.next[Timeline.sentinel]
          continue
        }
        done[operation / 64] &= ~(1 << UInt64(operation % 64))
      }
      // The search has reached an answer whose call has no place in the order: backtrack.
      while let last = stack.last, last.isLeftOut {
        stack.removeLast()
        done[last.operation / 64] &= ~(1 << UInt64(last.operation % 64))
        timeline.restore(last.operation)
      }
      guard let (operation, before, _) = stack.popLast() else {
        let unplaced = calls.indices.filter {
          best.done[$0 / 64] & (1 << UInt64($0 % 64)) == 0 && calls[$0].output != nil
        }
        return .violated(unplaced: unplaced)
      }
      state = before
      done[operation / 64] &= ~(1 << UInt64(operation % 64))
      if calls[operation].output != nil { answered += 1 }
      timeline.restore(operation)
      event = timeline.next[timeline.callEvent[operation]]
    }
    return .undecided
  }
}
