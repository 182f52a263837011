import Base
import Dicom
import DicomWeb
import Messages

/// The parameters of a QIDO-RS request (PS3.18, section 8.3.4).
struct SearchQuery {
  private(set) var keys: [MatchingKey] = []
  /// Further attributes to return.
  private(set) var fields: [DicomTag] = []
  private(set) var includesAll = false
  let isFuzzy: Bool
  let limit: Int
  let offset: Int

  private static let options = [
    "limit", "offset", "fuzzymatching", "includefield", "accept", "charset", "emptyvaluematching",
    "multiplevaluematching",
  ]
  private static let maximumLimit: UInt64 = 1000

  /// - Parameter uids: of the study and the series in the path.
  init(_ pairs: [(name: String, value: String)], below uids: [String]) throws(Problem) {
    guard pairs.count <= 200,
      pairs.allSatisfy({ $0.value.utf8.count <= 8192 && !$0.value.utf8.contains(0) })
    else { throw Problem(400, "The query is too long, or has a zero byte.") }
    let parameters = try Parameters(
      pairs.filter { Self.options.contains($0.name) }, known: Self.options)
    for name in ["emptyvaluematching", "multiplevaluematching"] where try parameters.flag(name) {
      throw Problem(400, "'\(name)' is not supported.")
    }
    isFuzzy = try parameters.flag("fuzzymatching")
    limit = Int(min(try parameters.number("limit", in: 0...1 << 32) ?? .max, Self.maximumLimit))
    offset = Int(try parameters.number("offset", in: 0...1 << 32) ?? 0)
    for name in parameters.all("includefield").flatMap({ $0.split(separator: ",") }) {
      if name == "all" { includesAll = true } else { fields.append(try Self.path(String(name))[0]) }
    }
    let stated = pairs.filter { !Self.options.contains($0.name) }
    for (name, same) in Dictionary(grouping: stated, by: \.name) {
      guard let key = MatchingKey(try Self.path(name), same.map(\.value)) else {
        throw Problem(400, "'\(name)' must be a date or a time, or a range like 20260101-20260331.")
      }
      keys.append(key)
    }
    keys += zip([DicomTag.studyUID, .seriesUID], uids).compactMap { MatchingKey([$0], [$1]) }
  }

  private static func path(_ name: String) throws(Problem) -> [DicomTag] {
    let path = name.split(separator: ".", omittingEmptySubsequences: false).prefix(8).map {
      DataDictionary.tag(named: String($0))
    }
    guard !path.contains(nil), path.dropLast().allSatisfy({ $0?.vr == .sq }) else {
      throw Problem(
        400, "'\(name.shortened(toBytes: 64))' is neither a parameter nor an attribute.",
        advice: "Name attributes by their keywords or metadata, like PatientID or 00100020.")
    }
    return path.compactMap { $0 }
  }

  /// Admits at least one series of each study that can match.
  var filter: SeriesFilter {
    var filter = SeriesFilter()
    // A filter has at most 4 KiB.
    for key in keys where key.path.count == 1 && (1...50).contains(key.values.count) {
      let isPlain = key.values.allSatisfy {
        $0.utf8.count <= 64 && !$0.contains { "*?".contains($0) }
      }
      switch key.tag {
      case .studyUID where isPlain, .seriesUID where isPlain, .accession where isPlain:
        filter.names = key.values
      case .patientID where isPlain && key.values.count <= 4: filter.patients = key.values
      case .modalitiesInStudy where isPlain, .modality where isPlain:
        filter.modalities = key.values.count <= 8 ? key.values : []
      case .studyDate:
        filter.since = UInt32(key.range?.lowerBound ?? "") ?? 1
        filter.until = UInt32(key.range?.upperBound.dropLast() ?? "") ?? 0
      case .patientName, .patientID, .accession, .studyDescription, .seriesDescription:
        guard key.values.count == 1 else { continue }
        filter.fragments += key.values[0].split { "*?^= ".contains($0) }.prefix(2).map {
          String($0.prefix(8))
        }
      default: continue
      }
    }
    return filter
  }
}
