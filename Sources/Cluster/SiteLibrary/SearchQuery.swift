import Dicom
import DicomWeb
import Messages

/// The raw value is the number of UIDs that name one of its kind.
package enum QueryLevel: Int, Comparable, Sendable {
  case patient, study, series, instance

  package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

/// What a request of QIDO-RS or C-FIND asks for.
package struct SearchQuery: Sendable {
  package let level: QueryLevel
  package let keys: [MatchingKey]
  /// Further attributes to return.
  package var fields: [DicomTag] = []
  package var includesAll = false
  /// The matches to return, counted from 0.
  package var page = 0..<Int.max
  /// The objects that may be opened. The list of a series counts as ten.
  package var maximumOpened = 200_000

  /// - Parameter joinsTimes: a range of dates and the range of their times form one interval.
  package init(_ level: QueryLevel, keys: [MatchingKey], joinsTimes: Bool) throws(InvalidKey) {
    self.level = level
    self.keys = try keys.checked(joinsTimes: joinsTimes)
    for key in keys
    where level < .instance && !key.values.isEmpty
      && [.instanceUID, .instanceNumber].contains(key.path[0])
    {
      throw InvalidKey(key.tag, "needs a search for instances")
    }
  }

  package func values(of tag: DicomTag) -> [String] {
    keys.first { $0.path == [tag] && !$0.values.isEmpty }?.values ?? []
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
        filter.since = UInt32(key.ends?.first.prefix(8) ?? "") ?? 1
        filter.until = UInt32(key.ends?.last.prefix(8) ?? "") ?? 0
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
