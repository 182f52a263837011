/// One of several files that a person has given together for a similarity search, with the DICOM
/// attributes that decide which of the files serves as the query.
public struct QueryCandidate: Sendable {
  private enum Kind: Comparable { case noCase, possibleScreen, scan }

  /// The file's Series Instance UID. It is empty unless the file is a DICOM object.
  public let seriesUID: String
  /// Where the file lies in the patient.
  public let place: SlicePlace
  private let frames: Int
  private let kind: Kind

  /// Describes a file that may serve as the query of a similarity search.
  ///
  /// - Parameter header: the file's DICOM attributes before the pixels, or nil if it is not DICOM.
  public init(_ header: DicomObject?) {
    let set = header?.dataSet ?? DataSet()
    seriesUID = set.string(.seriesUID) ?? ""
    place = SlicePlace(ofFile: set)
    frames = max(1, set.integer(.numberOfFrames) ?? 1)
    if let header, Exclusion(header) == nil {
      kind = header.mayShowText ? .possibleScreen : .scan
    } else {
      kind = .noCase
    }
  }

  /// Returns the indices of the files in the same series as the file at `index`, in anatomical
  /// order.
  ///
  /// Only files of the same kind count. The three kinds are ordinary scans, pictures that may show
  /// burned-in text, and files that are not DICOM or are excluded from searches.
  public static func series(of index: Int, among files: [QueryCandidate]) -> [Int] {
    let own = files.indices.filter {
      files[$0].kind == files[index].kind && files[$0].seriesUID == files[index].seriesUID
    }
    return SeriesGeometry(own.map { files[$0].place }).order.map { own[$0] }
  }

  /// Returns the indices of the files to try as the query of a similarity search, the best first:
  /// up to three files from the middle of each series.
  ///
  /// Ordinary scans come first, then pictures that may show burned-in text, then files that are not
  /// DICOM or are excluded from searches. Within each kind, the series with the most frames is
  /// first.
  public static func ranked(_ files: [QueryCandidate]) -> [Int] {
    let series = Dictionary(grouping: files.indices) { "\(files[$0].kind) \(files[$0].seriesUID)" }
    let rated = series.map { name, indices in
      let frames = indices.reduce(0) { $0 + files[$1].frames }
      return (rating: (files[indices[0]].kind, frames, name), indices: indices)
    }
    return rated.sorted { $0.rating > $1.rating }.flatMap { _, indices in
      let most = indices.map { files[$0].frames }.max()
      let largest = indices.filter { files[$0].frames == most }
      return SeriesGeometry(largest.map { files[$0].place }).middleFirst.prefix(3).map {
        largest[$0]
      }
    }
  }
}
