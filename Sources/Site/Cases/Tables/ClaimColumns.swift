import Base
import RPC
import SiteMessages
import Tables

/// The columns that describe a row's case without naming it: the study's date, and the patient's
/// name and birth date.
struct ClaimColumns {
  private enum Kind { case studyDate, birthDate, name }

  /// The titles of each kind. Only the letters and digits of a title count.
  private static let knownTitles: [Kind: String] = [
    .birthDate: "birthdate dateofbirth dob birthday born patientbirthdate patientsbirthdate"
      + " patientdob birthyear yearofbirth geburtsdatum gebdatum gebdat geburtstag geboren",
    .name: "name patientname patientsname patname fullname lastname surname familyname firstname"
      + " givenname forename patientlastname patientfirstname patientenname nachname vorname"
      + " familienname",
  ]
  private static let kinds: [Substring: Kind] = knownTitles.reduce(into: [:]) { all, kind in
    for title in kind.value.split(separator: " ") { all[title] = kind.key }
  }

  private var studyDates: [DayColumn] = []
  private var birthDates: [DayColumn] = []
  private var names: [Int] = []
  private let titles: [String]

  /// Whether a column with this title is compared with the stored case.
  static func isCompared(_ title: String) -> Bool { kind(ofTitle: title) != nil }

  private static func kind(ofTitle title: String) -> Kind? {
    if title.hasPrefix(CaseColumns.keyMark) { return nil }
    if CaseColumns.kind(ofTitle: title) == .date { return .studyDate }
    return kinds[CaseColumns.bare(title)[...]]
  }

  /// - Parameter readsDates: whether a title such as "date" means the study. In a list of
  ///   objections it does not.
  init(_ table: InputTable, readsDates: Bool) {
    titles = table.titles
    for (column, title) in table.titles.enumerated() {
      guard let kind = Self.kind(ofTitle: title) else { continue }
      switch kind {
      case .studyDate:
        if !readsDates, ["date", "datum"].contains(CaseColumns.bare(title)) { continue }
        studyDates.append(DayColumn(column, of: table))
      case .birthDate: birthDates.append(DayColumn(column, of: table))
      case .name: names.append(column)
      }
    }
  }

  /// Returns what a row says about the case that it names by `name`.
  func claims(in row: InputTable.Row, about name: CaseColumns.Name) -> [CaseClaim] {
    var claims: [CaseClaim] = []
    // Beside a patient, a date is a part of the name, or else does not count.
    for column in studyDates where name.kind != .patient {
      let readings = column.readings(in: row)
      if !readings.isEmpty { claims.append(CaseClaim(title: column.title, studyDates: readings)) }
    }
    for column in birthDates {
      let readings = column.readings(in: row)
      // Systems write 1 January 1900 for an unknown date.
      if readings.isEmpty || readings == ["19000101"] { continue }
      claims.append(CaseClaim(title: column.title, birthDates: readings))
    }
    let stated = names.filter { !row[$0].isEmpty && !CellWords.isMissing(row[$0]) }
    guard let first = stated.first else { return claims }
    let words = stated.map { row[$0] }.joined(separator: " ").shortened(toBytes: 256)
    return claims + [CaseClaim(title: titles[first], name: words)]
  }
}
