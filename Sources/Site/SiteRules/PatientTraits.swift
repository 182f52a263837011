import Dicom
import Messages
import Words

/// What a file or a report says about its patient (docs/design/studies.md#one-person). A value that
/// is missing or a placeholder is empty, and contradicts nothing.
public struct PatientTraits: Hashable, Sendable {
  public var id = ""
  public var issuer = ""
  public let birthDate: String
  private let sex: String
  /// The words of the family name and the given name, for each script in which the name is stated.
  private let names: [Set<String>]

  public init(name: String, birthDate: String, sex: String) {
    self.birthDate = Patient.birthDate(from: birthDate)
    self.sex = ["F", "M"].first { $0 == sex.uppercased() } ?? ""
    names = name.split(separator: "=").map(Self.words).filter { !$0.isEmpty }
  }

  public init(_ dicom: DicomAttributes) {
    self.init(name: dicom.patientName, birthDate: dicom.birthDate, sex: dicom.sex)
    id = Patient.id(from: dicom.patientID)
  }

  public init(_ alias: PatientAlias) {
    self.init(name: alias.name, birthDate: alias.birthDate, sex: alias.sex)
    id = Patient.id(from: alias.id)
    issuer = alias.issuer
  }

  /// The name in a form that is equal for its usual spellings; empty if it is unknown.
  public var nameKey: String { names.first?.sorted().joined(separator: " ") ?? "" }

  /// The number of known values among name, birth date and sex.
  public var knownCount: Int { [names.isEmpty, birthDate.isEmpty, sex.isEmpty].count { !$0 } }

  /// Returns which values of the two contradict each other, such as "names", or nil.
  ///
  /// - Parameter isStrict: whether another id or issuer counts although name and birth date agree.
  public func difference(from other: Self, isStrict: Bool) -> String? {
    func differ(_ value: KeyPath<Self, String>) -> Bool {
      let values = [self[keyPath: value], other[keyPath: value]]
      return !values.contains("") && values[0] != values[1]
    }
    if differ(\.birthDate) { return "birth dates" }
    if !names.isEmpty, !other.names.isEmpty, !hasName(of: other) { return "names" }
    if differ(\.sex) { return "sexes" }
    if !isStrict, isConfirmed(by: other) { return nil }
    if differ(\.id) { return "Patient IDs" }
    let issuers = [issuer, other.issuer].map { Patient.id(from: $0).uppercased() }
    return issuers.contains("") || issuers[0] == issuers[1] ? nil : "issuers of the Patient ID"
  }

  /// Whether both state a name and a birth date, and these agree.
  public func isConfirmed(by other: Self) -> Bool {
    !birthDate.isEmpty && birthDate == other.birthDate && hasName(of: other)
  }

  /// Whether the names agree. One of them may lack words, or have initials.
  private func hasName(of other: Self) -> Bool {
    func abbreviates(_ short: Set<String>, _ long: Set<String>) -> Bool {
      // An initial must not stand for a word that both names have.
      let rest = long.subtracting(short)
      return short.subtracting(long).allSatisfy { word in
        word.count == 1 && word.allSatisfy(\.isLetter) && rest.contains { $0.hasPrefix(word) }
      }
    }
    return names.contains { own in
      other.names.contains { abbreviates(own, $0) || abbreviates($0, own) }
    }
  }

  private static func words(of name: Substring) -> Set<String> {
    let parts = name.split(separator: "^", omittingEmptySubsequences: false).prefix(2)
    let words = Word.all(in: parts.joined(separator: " ")).map(\.text)
    if words.allSatisfy({ Patient.id(from: $0).isEmpty }) { return [] }
    // Devices without umlauts write Mueller for Müller.
    return Set(
      words.map {
        $0.replacing("ae", with: "a").replacing("oe", with: "o").replacing("ue", with: "u")
      })
  }
}
