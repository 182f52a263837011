import Base
import BoundedCache
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// Opens files for a viewer, which asks for one frame at a time. It keeps the positions of the
/// frames for a moment, or else the decrypted file (docs/design/site.md#reading).
/// Each use is admitted anew.
final class OpenFrames: Sendable {
  typealias Opened = FramedFile

  private enum Kept {
    /// The decrypted file, with the boxes that are painted in it and the metadata of that copy.
    case whole([UInt8], SingleFrames?, boxes: [ReviewBox], painted: FileMetadata?)
    /// The positions of the frames in a file of the cache.
    case cached(LargeFile.Outline)
    /// The positions of the frames in a file that is too large for memory.
    case large(LargeFile.Outline)
  }

  private struct Entry {
    let id: FileID
    let object: ObjectID
    let kept: Kept

    var memoryBytes: Int {
      if case .whole(let bytes, _, _, _) = kept { bytes.count } else { LargeFile.memoryBytes }
    }
  }

  private let entries = Locked(
    BoundedCache<FileID, Entry>(capacityBytes: 256 << 20, maximumCount: 16, lifetime: .seconds(120))
  )
  /// The files that a call is opening as a whole.
  private let opening = Locked<Set<FileID>>([])
  private let endedOpenings = Broadcast()

  /// The time for which a call waits for another one that opens the same file.
  private static let maximumWait = Duration.seconds(60)
  /// The size from which the frames of a file are located once. A smaller file is parsed for each
  /// frame.
  private static let locatedFromBytes = 1 << 20

  /// Admits and opens a file, and passes it to `use`. If the cache loses the file meanwhile, `use`
  /// runs a second time. It must hold no place of a gate between the runs.
  ///
  /// - Parameter onlyFrames: whether `use` needs no content if it gets single frames.
  func with<Value>(
    _ id: FileID, onlyFrames: Bool = true, _ access: CaseAccess,
    _ use: (Opened) async throws -> Value
  ) async throws -> Value {
    func attempt(onlyFrames: Bool) async throws -> Value {
      let opened = try await open(id, onlyFrames: onlyFrames, access)
      defer { opened.file.memory?.leave() }
      return try await use(opened)
    }
    do { return try await attempt(onlyFrames: onlyFrames) } catch is ObjectReader.LostEntry {
      return try await attempt(onlyFrames: false)
    }
  }

  private func open(_ id: FileID, onlyFrames: Bool, _ access: CaseAccess) async throws -> Opened {
    if let known = try await openKnown(id, onlyFrames: onlyFrames, access) { return known }
    // A viewer asks for several frames at once, and each call would fetch the whole file.
    guard opening.withLock({ $0.insert(id).inserted }) else {
      await waitForOpening(of: id)
      if let known = try await openKnown(id, onlyFrames: onlyFrames, access) { return known }
      return try await openWhole(id, access)
    }
    defer {
      opening.withLock { _ = $0.remove(id) }
      endedOpenings.signal()
    }
    return try await openWhole(id, access)
  }

  private func waitForOpening(of id: FileID) async {
    let deadline = Instant.now + Self.maximumWait
    while case let seen = endedOpenings.count, opening.withLock({ $0.contains(id) }),
      case let now = Instant.now, now < deadline, !Task.isCancelled
    {
      await endedOpenings.wait(after: seen, atMost: deadline - now)
    }
  }

  private func entry(of id: FileID) -> Entry? { entries.withLock { $0[id] } }

  private func openKnown(_ id: FileID, onlyFrames: Bool, _ access: CaseAccess) async throws
    -> Opened?
  {
    let recent = entry(of: id)
    var known = try await reopen(recent, access)
    if known == nil, onlyFrames { known = try await openInCache(id, after: recent, access) }
    if let known { try await access.noteRead(of: known.file) }
    return known
  }

  private func openWhole(_ id: FileID, _ access: CaseAccess) async throws -> Opened {
    let recent = entry(of: id)
    let file = try await access.fetch(id, withContent: true)
    return access.use == .filling ? (file, nil) : try await opened(file, after: recent)
  }

  /// Returns a file that is still in memory.
  private func reopen(_ recent: Entry?, _ access: CaseAccess) async throws -> Opened? {
    guard let recent, case .whole(let bytes, let frames, let boxes, let painted) = recent.kept
    else { return nil }
    var file = try await access.fetch(recent.id, withContent: false)
    // The id may name another copy now, perhaps of another site.
    guard file.view.id == recent.object, file.permit.boxes == boxes else { return nil }
    file.content = .whole(bytes)
    file.painted = painted
    keep(recent.kept, of: file)
    return (file, frames)
  }

  /// Returns a file of the cache with frames that are read in ranges, or nil if it must be opened
  /// as a whole.
  private func openInCache(_ id: FileID, after recent: Entry?, _ access: CaseAccess) async throws
    -> Opened?
  {
    guard access.cachedBytes(of: id) > Self.locatedFromBytes else { return nil }
    var file = try await access.fetch(id, withContent: false)
    guard file.metadata.dicom != nil, file.metadata.frames > 1, file.permit.boxes.isEmpty,
      let read = access.cachedRanges(of: file)
    else { return nil }
    var outline = LargeFile.Outline()
    if recent?.object == file.view.id, case .cached(let earlier) = recent?.kept {
      outline = earlier
    }
    let frames = SingleFrames(fileBytes: Int(file.metadata.fileBytes), outline: outline, read: read)
    let memory = try await access.resources.filesInMemory.enter(
      sizeBytes: LargeFile.memoryBytes, for: access.context.caller)
    guard (try? await computeStream({ try await frames.areSeparate() })) == true else {
      memory.leave()
      return nil
    }
    file.memory = memory
    access.noteViewed(file)
    keep(.cached(outline), of: file)
    return (file, frames)
  }

  /// Finds the frames of a file that was opened with its content, and keeps them.
  private func opened(_ opened: CaseFile, after recent: Entry?) async throws -> Opened {
    var file = opened
    switch file.content {
    case .large(var large):
      if recent?.object == file.view.id, case .large(let earlier) = recent?.kept {
        large.outline = earlier
      }
      file.content = .large(large)
      keep(.large(large.outline), of: file)
      return (file, large.frames)
    case .whole(let bytes):
      guard file.metadata.frames > 1 else { return (file, nil) }
      let frames = bytes.count >= Self.locatedFromBytes ? try await SingleFrames(bytes) : nil
      keep(.whole(bytes, frames, boxes: file.permit.boxes, painted: file.painted), of: file)
      return (file, frames)
    }
  }

  private func keep(_ kept: Kept, of file: CaseFile) {
    let entry = Entry(id: file.description.id, object: file.view.id, kept: kept)
    entries.withLock { _ = $0.insert(entry, for: entry.id, sizeBytes: entry.memoryBytes) }
  }

  func removeExpired() { entries.withLock { $0.removeExpired() } }

  func removeAll() { entries.withLock { $0.removeAll() } }
}

/// A file, and its single frames unless it is small. If it has those, and only they were asked for,
/// its content may be empty.
package typealias FramedFile = (file: CaseFile, frames: SingleFrames?)

extension CaseAccess {
  /// Opens a file for a viewer, as ``OpenFrames/with(_:onlyFrames:_:_:)`` does.
  package func withFrames<Value>(
    of id: FileID, onlyFrames: Bool = true, _ use: (FramedFile) async throws -> Value
  ) async throws -> Value {
    try requireFiles(for: "pictures")
    return try await store.openFrames.with(id, onlyFrames: onlyFrames, self, use)
  }
}
