import Base
import ImagePipeline
import Messages
import RPC

/// Decides when the objects of one `Store` stream are stored (docs/design/data-flow.md#upload).
final class ObjectTurns: Sendable {
  /// The most large objects, and the most objects of one patient, that are stored at once.
  static let fewObjects = 6

  /// Limits the objects that are being sealed. Their readers refuse a flood of slow files.
  let sealing = AdmissionGate(
    name: "objects being sealed", places: fewObjects, bytes: 1, queueLimit: .max)
  /// The objects of one series take turns, because they may write the same rows.
  private let series = KeyedGates<SeriesID>(places: 1)
  /// Objects of one patient can make each other's commits fail.
  private let patients = KeyedGates<PatientID>(places: fewObjects)
  private let largeObjects = AdmissionGate(
    name: "large objects", places: fewObjects, bytes: 1, queueLimit: .max)
  private let rounds = ObjectRounds()
  private let smallObjects: AdmissionGate
  private let caller: Identity?

  init(at owner: ImageOwner, for caller: Identity?) {
    smallObjects = owner.smallObjects
    self.caller = caller
  }

  /// Waits for the turn of an object, and runs `store`.
  func run<Value: Sendable>(_ lineage: Lineage, isSmall: Bool, _ store: @Sendable () async -> Value)
    async throws -> Value
  {
    try await series.run(lineage.series) {
      try await patients.run(lineage.patient) {
        guard isSmall else { return try await largeObjects.run(for: nil, store) }
        return try await smallObjects.run(for: caller) { await rounds.run(store) }
      }
    }
  }
}

/// Starts the uploads of small objects in rounds. Uploads that start together share their log
/// entries, blocks of the journal and flushes at all daemons.
///
/// A round starts when it is at least as large as what still runs. So a single object never waits
/// for a timer. Slow objects delay the others by at most a second.
final class ObjectRounds: Sendable {
  /// The most objects in one round. Two rounds can run at once.
  static let size = 32

  private struct State {
    var running = 0
    var waiting: [CheckedContinuation<Void, Never>] = []
  }

  private static let patience = Duration.seconds(1)

  private let state = Locked(State())
  private let clock: any Clock

  init(clock: any Clock = Runtime.clock) { self.clock = clock }

  var load: (running: Int, waiting: Int) { state.withLock { ($0.running, $0.waiting.count) } }

  func run<Value>(_ store: () async -> Value) async -> Value {
    var timer: Task<Void, any Error>?
    await withCheckedContinuation { turn in
      change { $0.waiting.append(turn) }
      timer = Task {
        while true {
          try await clock.sleep(for: Self.patience)
          change(isOverdue: true) { _ in }
        }
      }
    }
    timer?.cancel()
    defer { change { $0.running -= 1 } }
    return await store()
  }

  private func change(isOverdue: Bool = false, _ body: (inout State) -> Void) {
    let round = state.withLock { state -> [CheckedContinuation<Void, Never>] in
      body(&state)
      let round = Array(state.waiting.prefix(Self.size))
      guard isOverdue || round.count >= state.running else { return [] }
      state.waiting.removeFirst(round.count)
      state.running += round.count
      return round
    }
    for turn in round { turn.resume() }
  }
}

/// A gate for each key that is in use.
private final class KeyedGates<Key: Hashable & Sendable>: Sendable {
  private let places: Int
  private let gates = Locked<[Key: (gate: AdmissionGate, users: Int)]>([:])

  init(places: Int) { self.places = places }

  func run<Value>(_ key: Key, _ body: () async throws -> Value) async throws -> Value {
    let gate = gates.withLock { gates in
      // The stream's tasks bound the queue.
      let gate =
        gates[key]?.gate
        ?? AdmissionGate(name: "related objects", places: places, bytes: 1, queueLimit: .max)
      gates[key, default: (gate, 0)].users += 1
      return gate
    }
    defer {
      gates.withLock { gates in
        gates[key]?.users -= 1
        if gates[key]?.users == 0 { gates[key] = nil }
      }
    }
    return try await gate.run(for: nil, body)
  }
}

extension [Arrival] {
  /// Whether the object of these files costs more calls and flushes than bytes.
  var makeSmallObject: Bool { reduce(0) { $0 + $1.file.metadata.fileBytes } <= 512 << 10 }
}
