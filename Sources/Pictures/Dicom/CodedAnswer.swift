/// The codes that say whether a finding is there: those of SNOMED CT and its former ids, DICOM,
/// LOINC and RadLex. No two of these systems share one.
enum CodedAnswer: String, CaseIterable {
  case yes, no, present, absent, positive, negative, probable, possible, unlikely

  init?(code: String) {
    guard let found = Self.allCases.first(where: { $0.codes.contains(code) }) else { return nil }
    self = found
  }

  private var codes: [String] {
    switch self {
    case .yes: ["373066001", "R-0038D", "LA33-6"]
    case .no: ["373067005", "R-00339", "LA32-8"]
    case .present:
      ["52101004", "410515003", "410605003", "260373001", "121053", "LA9633-4", "RID28472"]
    case .absent:
      [
        "2667000", "272519000", "410516002", "410594000", "260415000", "260413007", "R-4089B",
        "121054", "LA9634-2", "RID28473",
      ]
    case .positive: ["10828004", "LA6576-8"]
    case .negative: ["260385009", "LA6577-6"]
    case .probable: ["410592001", "2931005"]
    // Also what is suspected, uncertain, undetermined or unknown.
    case .possible:
      [
        "410590009", "60022001", "415684004", "261665006", "64957009", "82334004", "373068000",
        "121059",
      ]
    case .unlikely: ["410593006"]
    }
  }
}
