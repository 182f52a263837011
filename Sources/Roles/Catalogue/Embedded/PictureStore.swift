import Base
import Glibc
import Messages
import RPC
import Similarity

/// The pictures of an embedded index. The recent ones are wholly in memory, and all others in
/// segments (docs/design/site.md#the-index).
///
/// If no segment can be written, more pictures stay in memory. One thread makes all calls.
final class PictureStore {
  private let folder: IndexFolder?
  private let damage: IndexDamage
  private var recent = DescriptorTable()
  /// The segments by their numbers. A compacted segment leaves a gap, which a later one fills.
  private var segments: [StoredSegment?] = []
  private var places: [ObjectID: (segment: Int32, run: Int32)] = [:]
  private var nextAttempt = Instant.now

  private static let pauseAfterFailure = Duration.seconds(30)

  /// Creates an empty store.
  ///
  /// - Parameter folder: the folder for segments, or nil to keep all pictures in memory.
  init(in folder: IndexFolder?, damage: IndexDamage) {
    self.folder = folder
    self.damage = damage
  }

  // MARK: Changes

  /// Adds the pictures of one object. Returns false if there is no room.
  func insert(_ pictures: [DescriptorSet.Entry]) -> Bool {
    let count = segments.count * PictureSegment.capacity + recent.pictures.count + pictures.count
    guard count <= DescriptorTable.maximumCount else { return false }
    for picture in pictures { recent.insert(picture) }
    writeFullSegments()
    return true
  }

  func remove(_ object: ObjectID) {
    guard let place = places.removeValue(forKey: object) else { return recent.remove(object) }
    let number = Int(place.segment)
    segments[number]?.segment.remove(run: Int(place.run))
    // After a failure the segment stays, and `damage` has the cause.
    if 2 * (segments[number]?.segment.removedPictures ?? 0) > PictureSegment.capacity {
      try? compact(number)
    }
  }

  /// The segments whose files still have removed pictures.
  var segmentsWithRemovals: [Int] {
    segments.indices.filter { segments[$0]?.segment.removedPictures ?? 0 > 0 }
  }

  /// The segments whose files have a picture that the index has lost. A changed label also marks
  /// pictures as removed, but they are stored again.
  var segmentsWithLostPictures: [Int] {
    segmentsWithRemovals.filter { number in
      guard let stored = segments[number] else { return false }
      return stored.segment.runs.contains { run in
        guard run.isRemoved else { return false }
        let present = pictures(of: run.object)
        return stored.picturesWithoutEmbeddings(at: run.slots).contains { old in
          !present.contains {
            ($0.file, $0.frame, $0.patient) == (old.file, old.frame, old.patient)
          }
        }
      }
    }
  }

  /// Moves the remaining pictures of a segment to the recent ones.
  func compact(_ number: Int) throws {
    guard let stored = segments[number] else { return }
    for picture in try damage.watching(stored.keptPictures) {
      places[picture.object] = nil
      recent.insert(picture)
    }
    segments[number] = nil
    writeFullSegments()
  }

  /// The pictures of the recent objects, in groups that each fit into a segment.
  private var batches: [[[DescriptorSet.Entry]]] {
    var batches: [[[DescriptorSet.Entry]]] = []
    var room = 0
    for pictures in recent.objects.map(recent.entries) {
      if pictures.count > room {
        batches.append([])
        room = PictureSegment.capacity
      }
      room -= pictures.count
      batches[batches.count - 1].append(pictures)
    }
    return batches
  }

  private func writeFullSegments() {
    guard recent.pictures.count > PictureSegment.capacity, let folder, nextAttempt <= .now else {
      return
    }
    do {
      try folder.prepare(forBytes: recent.pictures.count << 10)
      var full = batches
      let rest = full.removeLast()
      for stored in try full.map({ try StoredSegment($0, in: folder) }) { add(stored) }
      recent = DescriptorTable()
      for picture in rest.joined() { recent.insert(picture) }
    } catch {
      // The next checkpoint reports the failure.
      nextAttempt = .now + Self.pauseAfterFailure
    }
  }

  private func add(_ stored: StoredSegment) {
    let number = segments.firstIndex { $0 == nil } ?? segments.count
    if number == segments.count { segments.append(stored) } else { segments[number] = stored }
    for (at, run) in stored.segment.runs.enumerated() where !run.isRemoved {
      places[run.object] = (Int32(number), Int32(at))
    }
  }

  // MARK: Checkpoints

  /// Writes the recent pictures, lists all segments in the manifest, and returns their files.
  func save(in folder: IndexFolder, to manifest: inout IndexFolder.Manifest) throws -> [SealedFile]
  {
    writeFullSegments()
    let full = segments.compactMap { $0 }
    try damage.watching {
      for stored in full { _ = try stored.file.open() }
    }
    let last = try batches.map { try StoredSegment($0, in: folder) }
    manifest.segments =
      full.map { $0.saved(isRecent: false) } + last.map { $0.saved(isRecent: true) }
    return (full + last).map(\.file)
  }

  /// Returns a segment of the checkpoint without the pictures of `changed`, or nil if no others are
  /// left. Call it after compacting the ``segmentsWithLostPictures``.
  ///
  /// - Parameter changed: all objects that have changed since the checkpoint.
  func purged(
    _ saved: IndexFolder.Manifest.Segment, in file: SealedFile, of changed: Set<ObjectID>,
    in folder: IndexFolder
  ) throws -> (IndexFolder.Manifest.Segment, SealedFile)? {
    if let used = segments.lazy.compactMap({ $0 }).first(where: { $0.file.name == file.name }) {
      return (used.saved(isRecent: false), file)
    }
    let stored = try StoredSegment(saved, in: file)
    let kept = stored.segment.runs.filter { !$0.isRemoved && !changed.contains($0.object) }
    if kept.count == stored.segment.runs.count { return (saved, file) }
    if kept.isEmpty { return nil }
    let new = try StoredSegment(kept.map { try stored.pictures(at: $0.slots) }, in: folder)
    return (new.saved(isRecent: saved.isRecent), new.file)
  }

  func load(_ saved: IndexFolder.Manifest.Segment, from file: SealedFile) throws {
    let stored = try StoredSegment(saved, in: file)
    guard saved.isRecent else { return add(stored) }
    _ = insert(try stored.keptPictures())
  }

  // MARK: Reads

  /// Returns the pictures of an object. They lack their embeddings if these cannot be read.
  func pictures(of object: ObjectID) -> [DescriptorSet.Entry] {
    guard let place = places[object], let stored = segments[Int(place.segment)] else {
      return recent.entries(of: object)
    }
    let slots = stored.segment.runs[Int(place.run)].slots
    return (try? damage.watching { try stored.pictures(at: slots) })
      ?? stored.picturesWithoutEmbeddings(at: slots)
  }

  /// The source of a search's candidates: all recent pictures, and a shortlist of the others.
  var candidates: CandidateSource {
    { [recent = recent.pictures, stored = segments.compactMap { $0 }, damage] query in
      if stored.isEmpty { return recent }
      let lists = try await compute { Shortlist.slots(in: stored.map(\.segment), for: query) }
      let needsFiles = !query.embeddings.isEmpty
      return try await blocking {
        var all = recent
        for (one, slots) in zip(stored, lists) where !slots.isEmpty {
          let found = try damage.watching {
            try needsFiles ? one.pictures(at: slots) : one.picturesWithoutEmbeddings(at: slots)
          }
          for picture in found { all.append(picture) }
        }
        return all
      }
    }
  }
}

/// Records that a file of a saved index cannot be read. The index must then be filled again from
/// the masters.
package final class IndexDamage: Sendable {
  private let found = Locked<String?>(nil)

  /// The error with which a file of the saved index could not be read, or nil if none has failed.
  package var cause: String? { found.withLock { $0 } }

  /// Runs a read of the index's files. If it fails, this records lasting damage and throws
  /// `CatalogueBehind`.
  func watching<Value>(_ read: () throws -> Value) throws -> Value {
    do { return try read() } catch {
      let isPassing =
        (error as? DiskError).map { [EMFILE, ENFILE, ENOMEM].contains($0.code) } ?? false
      if !isPassing { found.withLock { $0 = "\(error)" } }
      throw RPCError(.catalogueBehind, "the saved index cannot be read: \(error)")
    }
  }
}
