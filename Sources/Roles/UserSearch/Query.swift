import Base
import Cases
import Catalogue
import Dicom
import ImagePipeline
import Imaging
import Messages
import RPC
import SiteMessages
import SiteRules
import UserCore

/// A query picture with what is known about it, from a file or from the store.
struct Query: Sendable {
  var analysed: AnalysedQuery
  let metadata: FileMetadata
  /// The SHA-256 of a DICOM file; empty for other files and for a stored picture.
  var digest: [UInt8] = []
  /// The file, object and entry of a stored query, or nil if the query is no stored file.
  var stored: (file: FileID, object: ObjectID, entry: FileEntry)?
  /// How a sent DICOM file names its patient.
  var aliases: [PatientAlias] = []
  /// Whether ``ownKind(for:)`` also admits files that state no modality.
  var admitsUnstated = true
  /// Whether the results may be grouped by the findings of reports.
  var allowsFindings = true

  /// The modalities of radiographs. Which one a file has depends on the detector.
  private static let radiography = ["CR", "DX"]

  /// Returns the modalities and planes that a search admits by default, unless the filter names its
  /// own. Files that state no plane are always admitted.
  func ownKind(for header: QueryImagesHeader) -> SeriesFilter {
    Self.ownKind(of: metadata, for: header, admitsUnstated: admitsUnstated)
  }

  /// Returns the modalities that a search for this picture can admit, or none if it admits all.
  fileprivate static func modalities(of metadata: FileMetadata, for header: QueryImagesHeader)
    -> [String]
  {
    (header.filter?.modalities ?? []) + ownKind(of: metadata, for: header).modalities
  }

  private static func ownKind(
    of metadata: FileMetadata, for header: QueryImagesHeader, admitsUnstated: Bool = true
  ) -> SeriesFilter {
    var kind = SeriesFilter()
    guard !header.anyKind, let dicom = metadata.dicom else { return kind }
    if !dicom.modality.isEmpty, header.filter?.modalities.isEmpty != false {
      let modality = String(decoding: dicom.modality.utf8.prefix(16), as: UTF8.self)
      kind.modalities =
        (Self.radiography.contains(modality) ? Self.radiography : [modality])
        + (admitsUnstated ? [""] : [])
    }
    if !dicom.plane.isEmpty, header.filter?.planes.isEmpty != false {
      kind.planes = [dicom.plane, ""]
    }
    return kind
  }
}

extension Query {
  /// Receives the file that follows the header, or fetches the stored picture that the header
  /// names.
  ///
  /// - Parameter previewSide: the side of the preview in pixels, or 0 for none.
  init<Reply>(
    _ header: QueryImagesHeader, previewSide: Int, of call: ServerCall<QueryImagesHeader, Reply>,
    _ access: CaseAccess
  ) async throws {
    let id: FileID
    switch header.stored {
    case nil:
      self = try await access.receiveQuery(header.fileBytes, of: call) {
        try await Query(file: $0, header, previewSide: previewSide, access)
      }
      return
    case .queryID(let kept):
      self = try await access.withKeptQuery(kept) {
        try await Query(file: $0, header, previewSide: previewSide, access)
      }
      return
    case .id(let bytes): id = try await CatalogueView.file(standingFor: bytes, access)
    case .seriesUid(let uid): id = try await Self.centralSlice(ofSeries: uid, access)
    }
    access.context.audit(files: [id.bytes])
    let opened = try await access.fetch(id, withContent: true)
    defer { opened.memory?.leave() }
    let pictures = try? await access.snapshot.index.pictures(of: opened.object)
    let frame = Label(frameNumber: header.frameNumber).frame(of: opened.metadata)
    let own = pictures?.first { $0.file == opened.number && $0.frame == frame }
    let analysed = try await access.analyse(
      opened.content, header, previewSide: previewSide,
      modalities: Self.modalities(of: opened.metadata, for: header),
      known: own?.embedding.map { (own?.place.encoder ?? 0, $0) })
    self.init(
      analysed: analysed, metadata: opened.metadata,
      stored: (id, opened.object, opened.entryOfPatient))
  }

  init(
    file: [UInt8], _ header: QueryImagesHeader, previewSide: Int, _ access: CaseAccess
  ) async throws {
    let object = try await compute {
      ImageFormat.sniffed(from: file) == .dicom ? try? DicomObject(prefix: file) : nil
    }
    metadata = FileMetadata(dicom: object.map { DicomAttributes($0.summary) })
    analysed = try await access.analyse(
      .whole(file), header, previewSide: previewSide,
      modalities: Self.modalities(of: metadata, for: header))
    guard let object else { return }
    let stated = StatedIDs(object.dataSet)
    let own = PatientAlias(id: metadata.patient.id, issuer: stated.issuer, of: metadata.dicom)
    aliases = [own] + stated.others
    digest = try await compute(sizeBytes: file.count) { sha256(file) }
  }

  private static func centralSlice(ofSeries uid: String, _ access: CaseAccess) async throws
    -> FileID
  {
    let index = await access.currentIndex().index
    let rows = try await CatalogueView(index: index, access: access)
      .series(meeting: Condition(SeriesFilter(names: [uid])), limit: 64)
    let series = rows.compactMap(\.entry.central).filter { $0.metadata?.dicom?.seriesUid == uid }
    // Another site can claim any UID.
    let own = series.first { $0.site == access.site }
    guard let id = FileID((own ?? series.first)?.fileID ?? []) else {
      throw RPCError(
        .noSuchSeries,
        rows.isEmpty ? "no stored series has this UID" : "this UID names a study, not a series")
    }
    return id
  }
}

extension Preview {
  static let side = CaseSheet.pictureSide

  init(_ image: ShownImage) {
    self.init(
      width: UInt32(image.width), height: UInt32(image.height), samples: image.eightBitSamples)
  }
}
