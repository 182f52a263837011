import Base
import Dicom
import Messages

/// Finds the files of an upload that can share a pack.
enum SeriesGroups {
  /// The UIDs are among the first attributes.
  private static let headBytes = 64 << 10

  /// Returns groups of at least two indices, each in the order of the instance numbers. Blocks on
  /// the disk.
  static func find(among indices: [Int], of items: [UploadItem]) -> [[Int]] {
    var series: [String: [(number: UInt32, index: Int)]] = [:]
    for index in indices where items[index].sizeBytes <= PackLimits.fileBytes {
      guard let head = try? FileReader(items[index].path).next(headBytes),
        let object = try? DicomObject(prefix: head), case let summary = object.summary,
        !summary.seriesUID.isEmpty
      else { continue }
      series[summary.seriesUID, default: []].append((summary.instanceNumber, index))
    }
    return series.values.flatMap { files in
      PackLimits.groups(of: files.sorted { $0 < $1 }.map(\.index)) { Int(items[$0].sizeBytes) }
    }.filter { $0.count > 1 }.sorted { $0[0] < $1[0] }
  }
}
