import Dicom
import Messages
import SiteMessages
import Words

/// What a file or a report says about its patient (docs/use/patients.md#matching). A
/// value that is missing or a placeholder is empty, and contradicts nothing.
public struct PatientTraits: Hashable, Sendable {
  public var id = ""
  public var issuer = ""
  public let birthDate: String
  package let sex: String
  package let name: StatedName
  /// Whether the name is one for an unidentified emergency patient, such as John Doe.
  public var isUnidentified: Bool { name.isUnidentified }
  /// Whether the name is one for a newborn, which twins can share.
  package var isOfNewborn: Bool { name.isOfNewborn }

  public init(name: String, birthDate: String, sex: String) {
    self.birthDate = Patient.birthDate(from: birthDate)
    self.sex = ["F", "M"].first { $0 == sex.uppercased() } ?? ""
    self.name = StatedName(name)
  }

  public init(_ alias: PatientAlias) {
    self.init(name: alias.name, birthDate: alias.birthDate, sex: alias.sex)
    id = Self.id(from: alias.id)
    issuer = alias.issuer
  }

  /// Returns a Patient ID without surrounding spaces, or an empty text if it names no person.
  public static func id(from text: String) -> String {
    let id = Patient.id(from: text)
    return Placeholders.isForEmergency(id: id) ? "" : id
  }

  /// The name in a form that is equal for its usual spellings; empty if it is unknown.
  public var nameKey: String { name.key }

  /// The issuer in a form that is equal for its usual spellings; empty if it is unknown.
  public var issuerKey: String { Patient.id(from: issuer).uppercased() }

  /// The number of known values among name, birth date and sex.
  public var knownCount: Int { [name.isEmpty, birthDate.isEmpty, sex.isEmpty].count { !$0 } }

  /// Returns which values of the two contradict each other, such as "names", or nil.
  ///
  /// - Parameter isStrict: whether another id or issuer counts although name and birth date agree.
  public func difference(from other: Self, isStrict: Bool) -> String? {
    if let personal = personalDifferences(from: other).first { return personal }
    if !isStrict, isConfirmed(by: other) { return nil }
    if differs(in: \.id, from: other) { return "Patient IDs" }
    return differs(in: \.issuerKey, from: other) ? "issuers of the Patient ID" : nil
  }

  /// Whether both have the same Patient ID or none, and nothing contradicts.
  package func fits(_ other: Self) -> Bool {
    id == other.id && difference(from: other, isStrict: true) == nil
  }

  /// Whether both state a name and a birth date, and these agree.
  public func isConfirmed(by other: Self) -> Bool { hasBirthDate(of: other) && hasName(of: other) }

  /// Returns those of birth date, name and sex that contradict each other.
  package func personalDifferences(from other: Self) -> [String] {
    let isOtherName = !name.isEmpty && !other.name.isEmpty && !hasName(of: other)
    return (differs(in: \.birthDate, from: other) ? ["birth dates"] : [])
      + (isOtherName ? ["names"] : []) + (differs(in: \.sex, from: other) ? ["sexes"] : [])
  }

  package func differs(in value: KeyPath<Self, String>, from other: Self) -> Bool {
    let values = [self[keyPath: value], other[keyPath: value]]
    return !values.contains("") && values[0] != values[1]
  }

  /// Whether both state the same Patient ID, and not under different issuers.
  public func hasID(of other: Self) -> Bool {
    !id.isEmpty && id == other.id && !differs(in: \.issuerKey, from: other)
  }

  package func hasBirthDate(of other: Self) -> Bool {
    !birthDate.isEmpty && birthDate == other.birthDate
  }

  /// Whether both state a name, and these agree. One of them may lack words, or have initials.
  package func hasName(of other: Self) -> Bool { name.agrees(with: other.name) }
}

/// The ids and names that hospitals give to many people. ``Patient/id(from:)`` does not have them,
/// because stored ids and objections depend on its list.
enum Placeholders {
  private static let emergencies = [
    "trauma", "polytrauma", "schockraum", "notfall", "notaufnahme", "emergency", "urgence",
    "urgencia", "unknown", "unidentified", "unbekannt", "inconnu", "desconocido", "johndoe",
    "janedoe", "doejohn", "doejane",
  ]
  private static let newborns: Set<String> = [
    "baby", "babyboy", "babygirl", "newborn", "infant", "neonate", "twin", "boy", "girl",
    "neugeborenes", "saugling", "saeugling", "zwilling", "knabe", "madchen", "maedchen",
  ]
  private static let fillers = ["patient", "pat", "female", "male", "room", "id"]
  private static let beginnings = emergencies + fillers

  /// Whether the id is a word for emergencies or newborns, with at most a letter or two digits
  /// after it. Such a short number is given out again.
  static func isForEmergency(id: String) -> Bool {
    var words = Word.all(in: id).map(\.text)
    if words.count > 1, words.last?.count == 1 { words.removeLast() }
    var rest = words.joined()[...]
    for _ in 0..<2 where rest.last?.isNumber == true { rest.removeLast() }
    var isEmergency = false
    while let word = beginnings.first(where: { rest.utf8.starts(with: $0.utf8) }) {
      isEmergency = isEmergency || emergencies.contains(word)
      rest = rest.dropFirst(word.count)
    }
    return isEmergency && rest.isEmpty || newborns.contains(String(rest))
  }

  static func isForEmergency(name words: [String]) -> Bool {
    (words + [words.joined()]).contains { emergencies.contains(String($0.prefix { !$0.isNumber })) }
  }

  static func isForNewborn(_ words: [String]) -> Bool { !newborns.isDisjoint(with: words) }
}
