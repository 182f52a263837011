import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC
import Shadows
import SlaveCloud

/// Joins the shadows of one object from the sources.
final class ObjectShadows: Sendable {
  private struct Candidate {
    let copy: RecordIndex.Copy
    /// The shadow indices that this copy may have: several if it has moved since the restored time.
    let indices: [Int]
  }

  private struct Window {
    var range = 0..<0
    var bytes: [UInt8] = []
  }

  private let codec: ShadowCodec
  private let candidates: [Candidate]
  private let verifiesAll: Bool
  /// The two ranges that were joined last: one in the files' descriptions, one in their contents.
  private let windows = Locked([Window(), Window()])
  /// The stripes of the last windows that could not be joined. They are read one by one.
  private let failedWindows = Locked([0..<0, 0..<0])
  private let firstContentStripe: Int
  /// The slaves whose shadows no source has.
  let absent: [String]
  /// The sources whose shadows have failed a MAC.
  let damaged = Locked<Set<String>>([])
  /// The sources with damage in a stripe that is not lost, which repair can mend.
  let mendable = Locked<Set<String>>([])

  private static let windowBytes = 4 << 20

  /// Locates the shadows of an object in the sources. With `verifiesAll`, each read verifies all
  /// shadows instead of r.
  init(_ object: StoredObject, slaves: [String], in archive: Archive, verifiesAll: Bool) throws {
    let record = object.record
    let id = try RecordRules.objectID(record.objectID)
    let encrypted = try EncryptedThreshold(parsing: object.encryptedThreshold)
    guard let key = archive.keys.key(.threshold, version: encrypted.keyVersion) else {
      throw RPCError(.noKey, "the root has no threshold key of version \(encrypted.keyVersion)")
    }
    let opened = try encrypted.open(key: key, objectID: id, epoch: object.epoch)
    let layout = try StripeLayout(parts: record.partBytes, threshold: opened.threshold)
    var found: [Candidate] = []
    var missing: [ShadowPlacement] = []
    for placement in object.placements {
      let copies =
        try placement.name.count == SlaveService.nameBytes
        ? archive.index.shadows(startingWith: placement.name) : []
      found += copies.map { Candidate(copy: $0, indices: [Int(placement.index)]) }
      if copies.isEmpty { missing.append(placement) }
    }
    for slave in slaves where !missing.isEmpty {
      let prefix = ShadowName(id: object.id, site: record.site, slave: slave).prefix
      for copy in try archive.index.shadows(startingWith: prefix).prefix(ShadowName.maximumFound)
      where !object.placements.contains(where: { $0.name == copy.name }) {
        found.append(Candidate(copy: copy, indices: object.placements.map { Int($0.index) }))
      }
    }
    codec = ShadowCodec(layout, objectID: id, epoch: object.epoch, macKey: opened.macKey)
    candidates = found
    absent = missing.map(\.slave)
    firstContentStripe = layout.stripes(ofPart: Int(record.fileCount)).lowerBound
    self.verifiesAll = verifiesAll
  }

  var copies: [RecordIndex.Copy] { candidates.map(\.copy) }

  /// Reads a range of the encrypted object.
  func reader(of range: Range<Int>) -> BulkReader {
    let rest = Locked(range)
    return BulkReader(count: range.count) {
      let bytes = try await self.firstBytes(of: rest.withLock { $0 })
      rest.withLock { $0 = $0.dropFirst(bytes.count) }
      return bytes
    }
  }

  private func firstBytes(of range: Range<Int>) async throws -> [UInt8] {
    let layout = codec.layout
    guard !range.isEmpty, range.upperBound <= layout.secretByteCount else {
      throw RPCError(.dataLoss, "a file ends after its object")
    }
    let first = layout.stripes(covering: range).lowerBound
    let slot = first < firstContentStripe ? 0 : 1
    var window = windows.withLock { $0[slot] }
    if !window.range.contains(range.lowerBound) {
      let end = slot == 0 ? firstContentStripe : layout.stripes.upperBound
      let stripes = layout.first(Self.windowBytes, of: first..<end)
      if !failedWindows.withLock({ $0[slot].contains(first) }) {
        do { window = try await join(stripes) } catch {
          failedWindows.withLock { $0[slot] = stripes }
        }
      }
      // Join this stripe alone, so that a lost stripe does not fail the other files of its window.
      if !window.range.contains(range.lowerBound) { window = try await join(first..<first + 1) }
      windows.withLock { [window] in $0[slot] = window }
    }
    return Array(window.bytes[(range.lowerBound - window.range.lowerBound)...].prefix(range.count))
  }

  private func join(_ stripes: Range<Int>) async throws -> Window {
    let needed = codec.layout.threshold
    var shares = StripeShares(stripes: stripes, threshold: needed)
    var answers: [(candidate: Candidate, pieces: [Shadow])] = []
    var rest = candidates[...]
    while case let missing = -shares.coverage.margin, missing > 0, !rest.isEmpty {
      let asked = rest.prefix(verifiesAll ? rest.count : missing)
      rest = rest.dropFirst(asked.count)
      await withTaskGroup(of: (Candidate, [Shadow]?).self) { group in
        for candidate in asked {
          group.addTask { (candidate, await blocking { self.read(stripes, of: candidate) }) }
        }
        for await (candidate, pieces) in group {
          guard let pieces else { continue }
          shares.add(pieces)
          answers.append((candidate, pieces))
        }
      }
    }
    for (candidate, pieces) in answers { noteDamage(of: candidate, pieces, in: shares.coverage) }
    guard shares.coverage.margin >= 0 else {
      let count = needed + shares.coverage.margin
      throw RPCError(.dataLoss, "only \(count) of the \(needed) shadows that it needs can be read")
    }
    let bytes = try await compute { [codec, shares] in try codec.join(shares) }
    return Window(range: codec.layout.secretRange(of: stripes), bytes: bytes)
  }

  private func noteDamage(of candidate: Candidate, _ pieces: [Shadow], in all: StripeCoverage) {
    guard candidate.indices.count == 1, pieces.first?.stripes != all.stripes else { return }
    let source = candidate.copy.store.origin.name
    damaged.withLock { _ = $0.insert(source) }
    let hasMendable = all.runs.contains { run in
      !run.isLost && !pieces.contains { $0.stripes.overlaps(run.stripes) }
    }
    if hasMendable { mendable.withLock { _ = $0.insert(source) } }
  }

  /// Returns the pieces of a copy whose MACs are valid, or nil if its source cannot be read now.
  private func read(_ stripes: Range<Int>, of candidate: Candidate) -> [Shadow]? {
    var rest = codec.layout.bodyRange(of: stripes)
    var body: [UInt8] = []
    while !rest.isEmpty {
      let (part, start) = rest.lowerBound.quotientAndRemainder(dividingBy: StoredKey.partBytes)
      let count = min(rest.count, StoredKey.partBytes - start)
      // A slave's folder and its bucket may each have some parts of a shadow.
      let place =
        candidate.copy.parts[part]
        ?? copies.first { $0.name == candidate.copy.name && $0.parts[part] != nil }?.parts[part]
      let bytes = place?.read(start..<start + count) ?? []
      if bytes.isEmpty, place?.isUnreadable == true { return nil }
      body += bytes + repeatElement(0, count: count - bytes.count)
      rest = rest.dropFirst(count)
    }
    for index in candidate.indices {
      let pieces = codec.goodPieces(of: body, index: index, stripes: stripes)
      if !pieces.isEmpty { return pieces }
    }
    return []
  }
}
