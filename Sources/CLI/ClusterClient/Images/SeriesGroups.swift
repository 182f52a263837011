import Base
import Dicom
import Messages

/// Finds the files of an upload that can share a pack.
enum SeriesGroups {
  /// The UIDs are among the first attributes.
  private static let headBytes = 64 << 10

  /// Returns groups of at least two indices, each in anatomical order. Blocks on the disk.
  static func find(among indices: [Int], of items: [UploadItem]) -> [[Int]] {
    var series: [String: [(place: SlicePlace, index: Int)]] = [:]
    for index in indices where items[index].sizeBytes <= ObjectLimits.fileBytes {
      guard let head = try? FileReader(items[index].path).next(headBytes),
        let object = try? DicomObject(prefix: head), case let summary = object.summary,
        !summary.seriesUID.isEmpty
      else { continue }
      series[summary.seriesUID, default: []].append((SlicePlace(ofFile: object.dataSet), index))
    }
    return series.values.flatMap { files in
      let ordered = SeriesGeometry(files.map(\.place)).order.map { files[$0].index }
      return ObjectLimits.groups(of: ordered) { Int(items[$0].sizeBytes) }
    }.filter { $0.count > 1 }.sorted { $0[0] < $1[0] }
  }
}
