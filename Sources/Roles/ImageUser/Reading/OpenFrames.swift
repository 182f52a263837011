import Base
import ImagePipeline
import Messages
import SiteRules

/// Opens files for a viewer, which asks for one frame at a time. It keeps the positions of the
/// frames for a moment, or else the decrypted file (docs/design/cache.md#frames-of-large-files).
/// Each use is admitted anew.
final class OpenFrames: Sendable {
  /// A file, and its single frames unless it is small. If it has those, and only they were asked
  /// for, its content may be empty.
  typealias Opened = (file: CaseFile, frames: SingleFrames?)

  private enum Kept {
    /// The decrypted file, with the boxes that are painted in it and the metadata of that copy.
    case whole([UInt8], SingleFrames?, boxes: [ReviewBox], painted: FileMetadata?)
    /// The positions of the frames, and whether the whole file was requested for the cache.
    case outline(LargeFile.Outline, isRequested: Bool)
    /// The positions of the frames in a file that is too large for memory.
    case large(LargeFile.Outline)
  }

  private struct Entry {
    let id: FileID
    let object: ObjectID
    let kept: Kept
    let end = Instant.now + OpenFrames.life

    var memoryBytes: Int {
      if case .whole(let bytes, _, _, _) = kept { bytes.count } else { LargeFile.memoryBytes }
    }
  }

  /// The open files, the least recently used first.
  private let entries = Locked<[Entry]>([])

  private static let maximumFiles = 16
  private static let maximumBytes = 256 << 20
  private static let life = Duration.seconds(120)
  /// The size from which the frames of a file are located once. A smaller file is parsed for each
  /// frame.
  private static let locatedFromBytes = 1 << 20

  /// Admits and opens a file.
  ///
  /// - Parameter onlyFrames: whether the caller needs no content if it gets single frames.
  func open(_ id: FileID, onlyFrames: Bool = true, _ access: CaseAccess) async throws -> Opened {
    let recent = entries.withLock { $0.first { $0.id == id } }
    if let recent, let opened = try await reopen(recent, onlyFrames: onlyFrames, access) {
      try await access.user.accessReporter.note([id], of: opened.file.view, access)
      return opened
    }
    let batch = try await access.reader.batch([id], withContents: true)
    let fetched = batch.files[0]
    if onlyFrames, recent == nil, fetched.content == nil,
      (try? fetched.description.get()).map({ Self.isReadInRanges($0, access) }) == true
    {
      batch.memory?.leave()
      access.lastFetched.withLock { $0 = nil }
      let outline = LargeFile.Outline()
      guard let opened = try await frames(of: access.describe(fetched), outline, access) else {
        return try await opened(access.fetch(id, withContent: true), after: nil)
      }
      keep(.outline(outline, isRequested: false), of: opened.file)
      return opened
    }
    var file = try await access.open(fetched)
    file.memory = batch.memory
    return access.use == .filling ? (file, nil) : try await opened(file, after: recent)
  }

  /// Whether a file that could be opened as a whole is large enough to be read in ranges.
  private static func isReadInRanges(_ file: OpenedFile, _ access: CaseAccess) -> Bool {
    file.metadata.dicom != nil && file.metadata.frames > 1
      && file.metadata.fileBytes >= locatedFromBytes
      && !file.isLarge(for: access.user.limits.wholeFileBytes)
  }

  private func reopen(_ recent: Entry, onlyFrames: Bool, _ access: CaseAccess) async throws
    -> Opened?
  {
    if case .large = recent.kept { return nil }
    var file = try await access.fetch(recent.id, withContent: false)
    // The id may name another copy now, perhaps of another site.
    guard file.view.id == recent.object else { return nil }
    switch recent.kept {
    case .large: return nil
    case .whole(let bytes, let frames, let boxes, let painted):
      guard file.permit.boxes == boxes else { return nil }
      file.content = .whole(bytes)
      file.painted = painted
      keep(recent.kept, of: file)
      return (file, frames)
    case .outline(let outline, let wasRequested):
      guard onlyFrames else { return nil }
      let user = access.user
      let name = ObjectCache.verified(recent.id, in: recent.object)
      // A viewer that asks for a second frame will ask for many.
      let isRequested = !user.cache.folder.has(name)
      if isRequested, !wasRequested { user.readAhead.start(recent.id, at: user) }
      guard user.readAhead.isFetching(recent.id) || user.cache.folder.has(name) else { return nil }
      keep(.outline(outline, isRequested: isRequested), of: file)
      return try await frames(of: file, outline, access)
    }
  }

  /// Returns a described file with frames that are read in ranges, or nil if it must be opened as a
  /// whole.
  private func frames(of described: CaseFile, _ outline: LargeFile.Outline, _ access: CaseAccess)
    async throws -> Opened?
  {
    guard described.permit.boxes.isEmpty else { return nil }
    var file = described
    file.memory = try await access.user.filesInMemory.enter(
      sizeBytes: LargeFile.memoryBytes, for: access.context.caller)
    if let read = try await access.reader.ranges(of: file, outline: outline) {
      let frames = SingleFrames(
        fileBytes: Int(file.metadata.fileBytes), outline: outline, read: read)
      if try await computeStream({ try await frames.areSeparate() }) { return (file, frames) }
    }
    file.memory?.leave()
    return nil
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
    entries.withLock { entries in
      entries.removeAll { $0.id == entry.id }
      entries.append(entry)
      while entries.count > Self.maximumFiles
        || entries.dropLast().reduce(0, { $0 + $1.memoryBytes })
          > max(0, Self.maximumBytes - entry.memoryBytes)
      {
        entries.removeFirst()
      }
    }
  }

  func removeExpired() { entries.withLock { $0.removeAll { $0.end <= .now } } }

  func removeAll() { entries.withLock { $0 = [] } }
}
