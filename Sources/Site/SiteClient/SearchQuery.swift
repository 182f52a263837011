import Cases
import Dicom
import DicomWeb
import Messages
import SiteMessages

/// The level at which a DICOM query searches. The raw value is the number of UIDs that name one
/// item of this level: 0 for a patient, 1 for a study, 2 for a series and 3 for an instance.
package enum QueryLevel: Int, Comparable, Sendable {
  case patient, study, series, instance

  package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

/// What a request of QIDO-RS or C-FIND asks for.
package struct SearchQuery: Sendable {
  package let level: QueryLevel
  package let keys: [MatchingKey]
  /// Further DICOM attributes to return with each match. The attributes that the query matches on,
  /// and those that the catalogue has, are returned anyway.
  package var fields: [DicomTag] = []
  package var includesAll = false
  /// The indices of the matches to return, counted from 0.
  package var page = 0..<Int.max
  /// The limit for the work of a search: the number of DICOM files whose attributes it may read.
  /// Listing the instances of one series counts as ten files. A search that exceeds the limit
  /// throws ``TooWide``.
  package var maximumOpened = 200_000

  /// Creates a DICOM query from its matching keys: the attributes and the values that they must
  /// have. Throws if a key is invalid, or if a search for patients, studies or series has a value
  /// for SOP Instance UID or Instance Number.
  ///
  /// - Parameter joinsTimes: whether a range of dates and a range of times, such as Study Date and
  ///   Study Time, form one interval from the first date and time to the last. Otherwise they are
  ///   matched separately.
  package init(_ level: QueryLevel, keys: [MatchingKey], joinsTimes: Bool) throws(InvalidKey) {
    self.level = level
    self.keys = try keys.checked(joinsTimes: joinsTimes).map(\.acceptingTypedNames)
    for key in keys
    where level < .instance && !key.values.isEmpty
      && [.instanceUID, .instanceNumber].contains(key.path[0])
    {
      throw InvalidKey(key.tag, "needs a search for instances")
    }
  }

  /// Returns the values that the query matches against a top-level attribute, if there are any.
  package func values(of tag: DicomTag) -> [String] {
    keys.first { $0.path == [tag] && !$0.values.isEmpty }?.values ?? []
  }

  /// The most bytes of all UIDs in one filter, which has at most 4 KiB.
  static let nameBytes = 50 * 64

  /// A filter for the catalogue that admits at least one series of each study that can match.
  var filter: SeriesFilter {
    var filter = SeriesFilter()
    // A filter has at most 4 KiB.
    for key in keys where key.path.count == 1 && (1...50).contains(key.values.count) {
      let isPlain = key.values.allSatisfy {
        $0.utf8.count <= 64 && !$0.contains { "*?".contains($0) }
      }
      let areUIDs =
        key.values.allSatisfy(DicomUID.isUsable) && key.values.joined().count <= Self.nameBytes
      switch key.tag {
      case .studyUID where areUIDs, .seriesUID where areUIDs, .accession where isPlain:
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
          // A researcher's daemon tells a pseudonym from a true id by its length.
          String($0.prefix($0.allSatisfy(\.isHexDigit) ? 24 : 8))
        }
      case .birthDate, .studyTime, .studyID:
        // The catalogue compares none of these, but refuses them if its cases have lost them.
        let name =
          [DicomTag.birthDate: "birth_date", .studyTime: "study_time"][key.tag] ?? "study_id"
        filter.attributes.append(
          AttributeCondition(name: name, values: ["*"], admitsUncompared: true))
      default:
        // Another series of the study may have the modality.
        guard isPlain, values(of: .modalitiesInStudy).isEmpty else { continue }
        if let condition = key.condition { filter.attributes.append(condition) }
      }
    }
    return filter
  }
}

extension MatchingKey {
  /// The searchable attribute that this key compares with literal values, if there is one.
  private var attribute: Attribute? {
    guard path.count == 1, !values.isEmpty, !hasWildcard, ends == nil, tag.vr.isText,
      ![.is, .ds].contains(tag.vr)
    else { return nil }
    return Attribute.all.first { $0.tag == tag }
  }

  /// The condition by which the catalogue selects the series that can match.
  fileprivate var condition: AttributeCondition? {
    guard let attribute, attribute.isFreeText,
      values.allSatisfy({ !attribute.matching.key(ofTyped: $0).isEmpty })
    else { return nil }
    return AttributeCondition(name: attribute.name, values: values, admitsUncompared: true)
  }

  /// This key, which also matches a searchable name as the other doors do. PS3.4, section
  /// C.2.2.2.1, leaves the matching of names to the implementation.
  fileprivate var acceptingTypedNames: MatchingKey {
    guard let matching = attribute?.matching, case .personName = matching else { return self }
    let typed = matching.key(ofTyped: values[0])
    var key = self
    key.acceptsName = { matching.keys(ofStated: $0).contains(typed) }
    return key
  }
}
