/// One of several files that a person has given as one query.
public struct QueryCandidate: Sendable {
  private enum Kind: Comparable { case noCase, possibleScreen, scan }

  /// Empty unless the file is a DICOM object.
  public let seriesUID: String
  private let place: SlicePlace
  private let frames: Int
  private let kind: Kind

  /// - Parameter header: the attributes before the pixels; nil for other formats.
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

  /// The indices of all files in the series of one, in anatomical order.
  public static func series(of index: Int, among files: [QueryCandidate]) -> [Int] {
    let own = files.indices.filter {
      files[$0].kind == files[index].kind && files[$0].seriesUID == files[index].seriesUID
    }
    return SeriesGeometry(own.map { files[$0].place }).order.map { own[$0] }
  }

  /// The indices of the files to try: three middle slices of each series, the largest scan first.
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
