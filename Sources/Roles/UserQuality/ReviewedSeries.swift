import Cases
import Catalogue
import Dicom
import Messages
import Similarity
import SiteMessages
import SiteRules
import UserCore

extension QualityReview {
  /// What a review needs of one series. All of it comes from the catalogue.
  struct Series: Sendable {
    struct Picture: Sendable {
      let fileID: [UInt8]
      let entry: DescriptorSet.Entry
    }

    let central: FileEntry
    let isOwn: Bool
    let files: UInt64
    /// The labels that apply to any of the files.
    let labels: [Label]
    /// The searchable pictures that the caller may see, those with embeddings first.
    private(set) var pictures: [Picture] = []
    /// The damaged files and the missing slices.
    private(set) var issues: [QualityIssue] = []

    /// - Parameter leaving: the only files that the caller may see, or nil for all.
    init(
      _ entry: SeriesEntry, number: UInt32, _ leaving: [[UInt8]: Permit]?, in view: CatalogueView
    ) async throws {
      central = entry.central ?? FileEntry()
      files = entry.files
      labels = files == 1 ? central.metadata?.labels ?? [] : entry.applyingLabels
      isOwn = central.site == view.access.site
      var places: [SlicePlace] = []
      var defects: [String: Int] = [:]
      var pictures: [Picture] = []
      try await view.forEachObject(ofSeries: [number]) { [index = view.index] in
        try await index.pictures(of: $0)
      } _: { object, found in
        let defect = object.common.metadata?.defect ?? object.common.problem
        if !defect.isEmpty { defects[defect, default: 0] += object.visibleFiles }
        places += Self.places(in: object)
        for picture in found {
          guard let id = object.namedFile(UInt32(picture.file))?.entry.fileID,
            leaving == nil || leaving?[id] != nil
          else { continue }
          pictures.append(Picture(fileID: id, entry: picture))
        }
        return object.visibleFiles
      }
      self.pictures =
        pictures.filter { $0.entry.embedding != nil }
        + pictures.filter { $0.entry.embedding == nil }
      if let (cause, _) = defects.min(by: <) {
        let count = defects.values.reduce(0, +)
        let detail = (count == 1 ? "1 file is" : "\(count) files are") + " damaged: \(cause)"
        issues.append(QualityIssue(.damaged, score: 1, detail))
      }
      let missing = SeriesGeometry(places).missingSlices
      if let first = missing.first {
        let more = missing.count > 1 ? ", and \(missing.count - 1) more" : ""
        issues.append(QualityIssue(.gap, score: QualityReview.gapScore, first + more))
      }
    }

    private static func places(in object: CatalogueObject) -> [SlicePlace] {
      guard let metadata = object.common.metadata, metadata.frames > 1 else { return object.places }
      // The place of a file with several frames is only that of its first one.
      guard !object.isPartial, metadata.slicePlaces.count > 1 else { return [] }
      return metadata.slicePlaces.map { SlicePlace(position: $0.position) }
    }
  }
}

extension QualityIssue {
  enum Kind: String { case damaged, gap, copy, label, outlier }

  init(_ kind: Kind, score: Double, _ detail: String, others: [QualityCase] = []) {
    self.init(
      kind: kind.rawValue, scoreMillionths: Self.millionths(score), detail: detail, others: others)
  }

  static func millionths(_ score: Double) -> UInt32 { score > 0 ? UInt32(1e6 * min(score, 1)) : 0 }
}
