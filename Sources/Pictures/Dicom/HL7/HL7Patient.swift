/// What an HL7 message says about a person, in PID or MRG. An empty value is not stated.
public struct HL7Patient: Sendable, Equatable {
  public enum Field: Sendable { case name, birthDate, sex }

  /// The Patient IDs, the hospital's own first. If there are any, a result labels a stored study
  /// only if that study's patient has one of them.
  public var ids: [String] = []
  /// The name of the authority that has assigned each id.
  public var issuers: [String] = []
  /// The legal name in the form of DICOM, with "=" between its scripts.
  public var name = ""
  /// Further names in that form, such as the maiden name and aliases.
  public var otherNames: [String] = []
  /// The birth date as YYYYMMDD.
  public var birthDate = ""
  /// F, M or O.
  public var sex = ""
  /// The values that the message deletes by HL7's null.
  public var cleared: Set<Field> = []

  /// All names with "=" between them. A person may have any of them in the stored files.
  public var allNames: String {
    ([name] + otherNames).filter { !$0.isEmpty }.joined(separator: "=")
  }
}

extension HL7Patient {
  private static let maximumIDs = 16
  private static let maximumNames = 8

  /// Reads PID.
  init(_ fields: HL7Fields) {
    self.init()
    read(ids: 3, else: 2, of: fields)
    read(names: 5, of: fields)
    let aliases = fields.entries(9).prefix(Self.maximumNames).map { Name($0, fields).text }
    otherNames += aliases.filter { !$0.isEmpty && $0 != name }
    birthDate = CalendarDay(fields.value(7))?.text ?? ""
    switch fields.value(8).uppercased() {
    case "F", "FEMALE", "W": sex = "F"
    case "M", "MALE": sex = "M"
    case "O", "OTHER", "A", "D", "X": sex = "O"
    default: break
    }
    let numbers: [Field: Int] = [.name: 5, .birthDate: 7, .sex: 8]
    cleared = Set(numbers.filter { fields.isNull($0.value) }.keys)
  }

  /// Reads the PID of a result. Its ids only confirm the study that the result names, so all
  /// numbers in PID-3 count: some hospitals file pictures under that of an insurer.
  init(ofResult fields: HL7Fields) {
    self.init(fields)
    let others = Self.numbers(in: 3, of: fields, withForeign: true).filter { !numbers.contains($0) }
    numbers = Array((numbers + others).prefix(Self.maximumIDs))
  }

  /// Reads MRG.
  init(former fields: HL7Fields) {
    self.init()
    read(ids: 1, else: 4, of: fields)
    read(names: 7, of: fields)
  }

  /// The ids with their issuers.
  var numbers: [Number] {
    get { zip(ids, issuers).map { Number(id: $0, issuer: $1) } }
    set {
      ids = newValue.map(\.id)
      issuers = newValue.map(\.issuer)
    }
  }

  // MARK: Ids

  struct Number: Equatable {
    let id: String
    let issuer: String
  }

  /// The types of a hospital's own Patient IDs (HL7's table 0203).
  private static let hospitalTypes: Set = ["MR", "MRN", "MRT", "PI", "PT"]

  /// The types of numbers that belong to a stay, an account, an insurance, a document or staff.
  /// Relatives share some of them, and all can equal another person's Patient ID.
  private static let foreignTypes = Set(
    Vocabulary.words(
      in: """
        SS SSN SB AN ANC AND ANON ANT VN FIN CSN HAR ACCT VISIT ACSN FILL PLAC SID MA MC MCD MCR MB
        SN HC WC PEN RR GN GI DL PPN CZ PRC BCT BR TAX TN BA BC AM DI DS MS VS EI EN DN MD NPI PRN
        """))
  private static let socialSecurityIssuers: Set = ["SS", "SSN", "SSA", "USSSA", "USSSN"]

  /// Reads the ids in a field, or in the field for external ids if that one has none.
  private mutating func read(ids field: Int, else external: Int, of fields: HL7Fields) {
    numbers = Self.numbers(in: field, of: fields)
    if ids.isEmpty { numbers = Self.numbers(in: external, of: fields) }
  }

  static func numbers(in field: Int, of fields: HL7Fields, withForeign: Bool = false) -> [Number] {
    // The hospital's ids, those without a type, and others such as national ones.
    var ranks: [[Number]] = [[], [], []]
    for entry in fields.entries(field).prefix(4 * maximumIDs) {
      let number = Number(
        id: fields.value(in: entry, component: 0),
        issuer: fields.value(in: entry, component: 3, subcomponent: 0))
      let type = fields.value(in: entry, component: 4).uppercased()
      let isForeign =
        foreignTypes.contains(type)
        || type.isEmpty && socialSecurityIssuers.contains(number.issuer.uppercased())
      if number.id.isEmpty || isForeign && !withForeign || ranks.joined().contains(number) {
        continue
      }
      ranks[hospitalTypes.contains(type) ? 0 : type.isEmpty ? 1 : 2].append(number)
    }
    return Array(ranks.joined().prefix(maximumIDs))
  }

  // MARK: Names

  /// One repetition of a name (XPN).
  private struct Name {
    /// The name in DICOM's order, where the prefix precedes the suffix.
    let text: String
    /// The type from HL7's table 0200, such as L for the legal name.
    let type: String
    /// The place of its script in DICOM: letters, ideographs, or signs for sounds.
    let script: Int

    init(_ entry: ArraySlice<UInt8>, _ fields: HL7Fields) {
      let family = (0...2).map { fields.value(in: entry, component: 0, subcomponent: $0) }
      let ownFamily = family.filter { !$0.isEmpty }.joined(separator: " ")
      var parts = [family[0].isEmpty ? ownFamily : family[0]]
      parts += [1, 2, 4, 3].map { fields.value(in: entry, component: $0) }
      parts = parts.map {
        String($0.map { "^=\\\n".contains($0) ? " " : $0 }).printable(limit: 128)
      }
      while parts.last == "" { parts.removeLast() }
      let text = parts.joined(separator: "^")
      let isPhonetic = text.unicodeScalars.contains { scalar in
        Self.phonetic.contains { $0.contains(scalar.value) }
      }
      let hasIdeographs = text.unicodeScalars.contains(where: \.properties.isIdeographic)
      self.text = text
      type = fields.value(in: entry, component: 6).uppercased()
      script = hasIdeographs ? 1 : isPhonetic ? 2 : 0
    }

    /// Kana, Hangul, and kana of half width.
    private static let phonetic: [ClosedRange<UInt32>] = [
      0x3040...0x30FF, 0xAC00...0xD7AF, 0xFF66...0xFF9F,
    ]
  }

  /// The types of names that a person no longer has, or has only besides the legal one.
  private static let sideTypes: Set = ["M", "B", "A", "N", "S", "P", "NOUSE", "BAD", "MSK"]

  private mutating func read(names field: Int, of fields: HL7Fields) {
    let all = fields.entries(field).prefix(Self.maximumNames).map { Name($0, fields) }
      .filter { !$0.text.isEmpty }
    let present = all.filter { !Self.sideTypes.contains($0.type) }
    let scripts: [String] = (0...2).compactMap { script in
      let names = present.filter { $0.script == script }
      return (names.first { $0.type == "L" } ?? names.first)?.text
    }
    name = scripts.joined(separator: "=")
    for other in all.map(\.text) where !scripts.contains(other) && !otherNames.contains(other) {
      otherNames.append(other)
    }
  }
}
