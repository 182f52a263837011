import Base
import ImagePipeline
import Messages
import RPC

/// Decides when the objects of one `Store` stream are stored
/// (docs/architecture.md#the-path-of-a-file).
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
  private let smallObjects: AdmissionGate
  private let caller: Identity?

  init(at owner: Owner, for caller: Identity?) {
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
        return try await smallObjects.run(for: caller, store)
      }
    }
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
