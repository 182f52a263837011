import Base
import SegmentStore
import Simulator

let folder = "/store"
let storeIdentifier: [UInt8] = (0..<16).map { $0 }

/// - Parameter verifiesAtOpen: most tests expect damage to be found at the start. If false, the
///   start uses the hint files.
func smallConfiguration(
  segmentBytes: Int = 4096, verifiesAtOpen: Bool = true
) -> SegmentStoreConfiguration {
  var configuration = SegmentStoreConfiguration()
  configuration.verifiesAtOpen = verifiesAtOpen
  configuration.maximumSegmentSizeBytes = segmentBytes
  configuration.makeStoreIdentifier = { storeIdentifier }
  return configuration
}

func open(
  _ disk: SimulatedDisk, _ configuration: SegmentStoreConfiguration = smallConfiguration()
) throws(SegmentStoreError) -> (SegmentStore, RecoveryReport) {
  try SegmentStore.open(directory: folder, disk: disk, configuration: configuration)
}

func segmentPath(_ identifier: UInt64) -> String {
  let digits = String(identifier, radix: 16)
  return "\(folder)/" + String(repeating: "0", count: 16 - digits.count) + digits + ".segment"
}

func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

/// The error that a call throws, or nil if it succeeds.
func failure<Result>(_ body: () async throws -> Result) async -> SegmentStoreError? {
  do {
    _ = try await body()
    return nil
  } catch let error as SegmentStoreError {
    return error
  } catch {
    preconditionFailure("a store threw \(error)")
  }
}

extension SegmentStoreError {
  var damage: SegmentDamage? { if case .damaged(let damage) = self { damage } else { nil } }
  var disk: DiskError? { if case .disk(let error) = self { error } else { nil } }
}

extension SimulatedDisk {
  /// Changes one byte of a file.
  func flip(_ path: String, at position: Int, mask: UInt8 = 1) {
    var content = content(path)!
    content[position] ^= mask
    setContent(path, content)
  }
}

func newStore(
  _ configuration: SegmentStoreConfiguration = smallConfiguration()
) throws(SegmentStoreError) -> (SimulatedDisk, SegmentStore) {
  let disk = SimulatedDisk()
  return (disk, try open(disk, configuration).0)
}

/// A store with another identifier.
func foreignStore() throws(SegmentStoreError) -> (SimulatedDisk, SegmentStore) {
  var configuration = smallConfiguration()
  configuration.makeStoreIdentifier = { [UInt8](repeating: 9, count: 16) }
  return try newStore(configuration)
}

func payload(_ number: Int, _ count: Int) -> [UInt8] {
  [UInt8](repeating: UInt8(truncatingIfNeeded: number), count: count)
}

extension SegmentStore {
  /// Appends `payload(number, payloadBytes)` under the key "key-number" for each number.
  func fill(_ numbers: Range<Int>, payloadBytes: Int) async throws(SegmentStoreError) {
    for number in numbers {
      _ = try await append(key: bytes("key-\(number)"), payload: payload(number, payloadBytes))
    }
  }

  /// Scrubs all segments in small steps.
  func scrubAll(maximumBytes: Int) async throws(SegmentStoreError) -> [ScrubStep] {
    var steps = [try await scrub(maximumBytes: maximumBytes)]
    while let position = steps.last?.next {
      steps.append(try await scrub(from: position, maximumBytes: maximumBytes))
    }
    return steps
  }

  /// - Returns: the number of removed segments.
  @discardableResult
  func dropSegments(throughSequence sequence: UInt64) async throws(SegmentStoreError) -> Int {
    let result: Result<Int, SegmentStoreError> = await withCheckedContinuation { continuation in
      dropSegments(throughSequence: sequence) { continuation.resume(returning: $0) }
    }
    return try result.get()
  }
}
