import Base
import ImagePipeline
import Messages
import SiteRules

/// Keeps files with several frames decrypted for a moment, because a viewer asks for one frame at
/// a time. Each use is admitted anew.
final class OpenFrames: Sendable {
  /// A file, and its single frames unless it is small.
  typealias Opened = (file: CaseFile, frames: SingleFrames?)

  private struct Entry {
    let id: FileID
    let object: ObjectID
    let content: PlainFile
    let frames: SingleFrames?
    /// The boxes that are painted in `content`, and the metadata of that copy.
    let boxes: [ReviewBox]
    let painted: FileMetadata?
    var end = Instant.now + OpenFrames.life

    var memoryBytes: Int {
      if case .whole(let bytes) = content { bytes.count } else { LargeFile.memoryBytes }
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

  func open(_ id: FileID, _ access: CaseAccess) async throws -> Opened {
    let recent = entries.withLock { $0.first { $0.id == id } }
    if var recent, case .whole = recent.content {
      var file = try await access.fetch(id, withContent: false)
      // The id may name another copy now, perhaps of another site.
      if file.view.id == recent.object, file.permit.boxes == recent.boxes {
        try await access.user.accessReporter.note([id], of: file.view, access)
        file.content = recent.content
        file.painted = recent.painted
        recent.end = .now + Self.life
        keep(recent)
        return (file, recent.frames)
      }
    }
    var file = try await access.fetch(id, withContent: true)
    var frames: SingleFrames?
    switch file.content {
    case .large(var large):
      if recent?.object == file.view.id, case .large(let earlier) = recent?.content {
        large.outline = earlier.outline
      }
      file.content = .large(large)
      frames = large.frames
    case .whole(let bytes):
      guard file.metadata.frames > 1 else { return (file, nil) }
      if bytes.count >= Self.locatedFromBytes { frames = try await SingleFrames(bytes) }
    }
    keep(
      Entry(
        id: id, object: file.view.id, content: file.content, frames: frames,
        boxes: file.permit.boxes, painted: file.painted))
    return (file, frames)
  }

  private func keep(_ entry: Entry) {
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
