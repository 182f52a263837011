import Base
import Messages
import SiteMessages

extension PriorChoice {
  /// Adds the priors to the JSON of their series, or else why it has none.
  package func add(to json: inout JSONObject) {
    json["priors"] = .array(priors.map { .object($0.json) })
    json["no_prior"] =
      priors.isEmpty ? .object(["reason": .string(reason.name), "detail": .string(detail)]) : .null
    json["open_doubt"] = .bool(hasOpenDoubt)
  }

  /// The sentences that say why the series has no prior.
  package var detail: String {
    let doubt = " Staff have yet to decide whether further studies are of this person."
    return reason.text + (hasOpenDoubt && obstacle != .undecided ? doubt : "")
  }

  private var reason: (name: String, text: String) {
    switch obstacle {
    case .firstStudy: ("first_study", "No study of the patient is known to be earlier.")
    case .noScan: ("no_scan", "The series is no DICOM scan, so it has no priors.")
    case .noDate: ("no_date", "The study states no date, so no study is known to be earlier.")
    case .undecided:
      ("undecided", "Staff have yet to decide whether the earlier studies are of this person.")
    case .otherSite: ("other_site", "Only the site of a case knows its priors.")
    default:
      (
        "nothing_fits",
        "No earlier series fits in modality, region, side, plane and sequence."
      )
    }
  }
}

extension Prior {
  fileprivate var json: JSONObject {
    [
      "id": .string(seriesID.hex), "study_id": .string(studyID.hex), "date": .string(date),
      "differences": JSONValue(differences),
    ]
  }
}

extension LevelMatch {
  package init(_ basis: LevelBasis, millimetres: Double, isSure: Bool) {
    self.init(basis: basis, offset: millimetres.bitPattern, isSure: isSure)
  }

  package var millimetres: Double { Double(bitPattern: offset) }

  /// The match as JSON, or nil if the series have no common levels.
  package var json: JSONObject? {
    let names: [LevelBasis: String] = [
      .positions: "positions", .embeddings: "embeddings", .descriptors: "descriptors",
    ]
    guard let name = names[basis], millimetres.isFinite else { return nil }
    return [
      "offset_millimetres": .number(millimetres), "basis": .string(name), "sure": .bool(isSure),
    ]
  }
}
