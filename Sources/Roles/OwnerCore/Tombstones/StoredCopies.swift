import Base
import Dicom
import DicomWeb
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Reads stored DICOM files, also removed ones, to compare them with other copies.
package final class StoredCopies {
  private let draft: Draft
  /// The descriptions with their remainders, and the objects that have the files, by file id.
  private var opened: [[UInt8]: (file: OpenedFile, object: ObjectID)] = [:]
  private var versions: [[UInt8]: VersionDigest] = [:]

  package init(_ draft: Draft) { self.draft = draft }

  /// Fetches the descriptions of copies, many in each call. It leaves out those that do not open.
  package func open(_ copies: [FileCopy]) async throws {
    let wanted = copies.filter { opened[$0.file.fileID] == nil }
    for (areRemoved, group) in Dictionary(
      grouping: wanted, by: { $0.file.removedAtMilliseconds > 0 })
    {
      for part in group.parts(of: RowLimits.targets) {
        let objects = Dictionary(part.map { ($0.object.id.bytes, $0.object) }) { $1 }
        var request = ListFilesRequest(
          removed: areRemoved, names: part.map(\.file.fileID), withRemainders: true)
        func take(_ record: ObjectRecord) {
          guard let object = objects[record.objectID] else { return }
          for file in record.files {
            if let read = try? object.view?.open(file) { opened[file.fileID] = (read, object.id) }
          }
        }
        while try await draft.owner.nextPage(of: &request, draft.context, take) {}
      }
    }
  }

  /// Returns the content of an opened copy.
  package func content(of copy: FileCopy) async throws -> PlainFile {
    let (file, source) = try source(of: copy)
    return try await file.content(
      permit: file.custodyPermit, from: source, wholeFileBytes: draft.owner.limits.wholeFileBytes,
      trustsOwner: true)
  }

  /// Returns the identity and the attributes of an opened copy. It reads no pixels unless
  /// `withTrailer` asks for the attributes behind them.
  package func read(_ copy: FileCopy, withTrailer: Bool = false) async throws -> VersionRule.Copy {
    let (file, source) = try source(of: copy)
    var set: DataSet?
    if !withTrailer, file.metadata.width > 0 {
      let header = try await file.header(permit: file.custodyPermit, from: source)
      set = try? DicomObject(prefix: header).dataSet
    }
    // A header that does not reach the pixels may lack attributes.
    if set?.omittedPixels == nil { set = try await content(of: copy).attributes() }
    let result = VersionRule.Copy(
      file.identity ?? FileIdentity(), InstanceContent((set ?? DataSet()).explicit))
    versions[copy.file.fileID] = result.version(key: draft.naming.versionKey)
    return result
  }

  /// Returns the versions of those copies that can be read now, by file id.
  package func versions(of copies: [FileCopy]) async -> [[UInt8]: VersionDigest] {
    let unread = copies.filter { versions[$0.file.fileID] == nil }
    try? await open(unread)
    for copy in unread { _ = try? await read(copy) }
    let ids = Set(copies.map(\.file.fileID))
    return versions.filter { ids.contains($0.key) }
  }

  private func source(of copy: FileCopy) throws -> (OpenedFile, SealedSource) {
    guard let (file, object) = opened[copy.file.fileID] else {
      throw RPCError(
        .notEnoughShadows, "the file \(copy.file.fileID.hex) cannot be read now; try again")
    }
    let masters = MasterReads(leader: draft.owner.master)
    return (file, masters.source(of: file.id, in: object) { [context = draft.context] in context })
  }

  /// Returns the identity of an opened copy.
  package func identity(of copy: FileCopy) -> FileIdentity? {
    opened[copy.file.fileID]?.file.identity
  }

  /// Whether ``open(_:)`` has found the copy.
  package func has(_ copy: FileCopy) -> Bool { opened[copy.file.fileID] != nil }
}

extension Owner {
  /// Passes on the records of one page, and moves the request past them. Returns whether more
  /// pages follow.
  package func nextPage(
    of request: inout ListFilesRequest, _ context: CallContext, _ take: (ObjectRecord) -> Void
  ) async throws -> Bool {
    let page = try await ask(MasterCloudMethods.listFiles, request, context)
    page.records.forEach(take)
    guard page.more, let last = page.records.last, let file = last.files.last else { return false }
    var position = last.objectID
    position.append(bigEndian: UInt16(clamping: file.number))
    return exchange(&request.after, with: position).lexicographicallyPrecedes(position)
  }
}
