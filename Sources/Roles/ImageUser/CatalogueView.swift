import Base
import Catalogue
import Dicom
import ImagePipeline
import Messages
import RPC

/// The catalogue, completed by the masters. It has a row for each pack, and the descriptions of a
/// pack's files are in its shadows.
struct CatalogueView: Sendable {
  let index: ImageIndex
  let user: ImageUser
  let context: CallContext
  var maximumAgeMilliseconds: UInt64 = 0

  private static let pageRows = 200

  /// Nil if the file is not stored, or not granted to this site.
  func slice(_ id: FileID) async throws -> CatalogueSlice? {
    let known = try await index.slice(id)
    guard known?.isPartial != false, await index.hasPacks else { return known }
    do {
      let record = try await user.fetch(id, maximumAgeMilliseconds, withFile: false, context).sealed
      guard let number = record.packedFile?.number, let pack = FileID(record.packID) else {
        return nil
      }
      var file = await ImageOpener(for: record, keys: user.keys).entry(for: record)
      file.tags?.labels.removeAll { $0.key == Label.report }
      return try await index.slice(number, ofPack: pack, file: file)
    } catch let error as RPCError where error.code == .notFound {
      return nil
    } catch  where known != nil { return known }
  }

  /// Those of the files that are stored, and the ids of those whose pack cannot be read. The tags
  /// of a file in a pack may be incomplete.
  func files(_ ids: [FileID]) async throws -> (stored: [FileEntry], unreadable: [[UInt8]]) {
    var (files, unreadable) = (try await index.files(ids), [[UInt8]]())
    let known = Set(files.map(\.fileID))
    for id in ids where !known.contains(id.bytes) {
      do {
        if let file = try await slice(id)?.file { files.append(file) }
      } catch  where !ResultRelay.endsQuery(RPCError(answering: error)) {
        unreadable.append(id.bytes)
      }
    }
    return (files, unreadable)
  }

  /// The single files and the packs of a series.
  func images(ofSeries number: UInt32) async throws -> [(row: FileEntry, isPack: Bool)] {
    var images: [(row: FileEntry, isPack: Bool)] = []
    while case let rows = try await index.files(
      ofSeries: number, from: images.count, limit: Self.pageRows),
      !rows.isEmpty
    {
      for row in rows {
        guard let id = FileID(row.fileID) else { return images }
        images.append((row, try await index.isPack(id)))
      }
    }
    return images
  }

  /// In anatomical order, without their reports.
  func files(ofSeries number: UInt32) async throws -> [FileEntry] {
    var files: [FileEntry] = []
    for (row, isPack) in try await images(ofSeries: number) {
      guard isPack else {
        files.append(row)
        continue
      }
      for var file in try await user.listing.files(
        ofPack: row.fileID, maximumAgeMilliseconds: maximumAgeMilliseconds, context)
      {
        file.tags?.labels.removeAll { $0.key == Label.report }
        file.position = []
        files.append(file)
      }
    }
    return SeriesGeometry(files.map { $0.tags?.filePlace ?? SlicePlace() }).order.map { files[$0] }
  }
}
