import Dicom
import DicomNetwork

/// A key of the study level that every PACS must match with wild cards (PS3.4, C.6.2.1.2).
enum TextKey: CaseIterable {
  case patientID, patientName, accession

  var tag: DicomTag {
    switch self {
    case .patientID: .patientID
    case .patientName: .patientName
    case .accession: .accession
    }
  }

  var name: String {
    switch self {
    case .patientID: "Patient ID"
    case .patientName: "name"
    case .accession: "accession number"
    }
  }

  /// The most characters that the key's type allows, also in a pattern.
  var maximumLength: Int { self == .accession ? 16 : 64 }

  func value(of study: PACSStudy) -> String {
    switch self {
    case .patientID: study.listed.patient?.id ?? ""
    case .patientName: study.listed.patient?.name ?? ""
    case .accession: study.listed.accession
    }
  }
}

/// Divides a question for studies by the beginnings of a text, such as the Patient ID.
///
/// DICOM cannot ask for "any other character". So one question `*c*` first finds all studies with
/// each rare character, and only the common characters extend the beginnings.
struct TextDivision {
  private typealias Answer = StudyLister.Answer
  private typealias Found = StudyLister.Found

  private let key: TextKey
  private let keys: DataSet
  private let lister: StudyLister
  /// The keys that divide the studies of one value.
  private let rest: [StudyLister.Divider]

  private static let special: Set<Character> = ["*", "?", "\\"]
  private static let printable = Set((32...126).map { Character(Unicode.Scalar(UInt8($0))) })
  /// The number of late answers after which a PACS counts as too slow for patterns like `*c*`.
  private static let maximumLateInfixes = 3

  init(_ key: TextKey, of keys: DataSet, _ lister: StudyLister, then rest: [StudyLister.Divider]) {
    self.key = key
    self.keys = keys
    self.lister = lister
    self.rest = rest
  }

  func run(_ whole: StudyLister.Answer) async throws -> StudyLister.Found {
    let values = whole.sample.map(key.value)
    guard whole.count == 0 || values.contains(where: { !$0.isEmpty }),
      let matching = try await matching(whole)
    else { return Found(isWhole: false) }
    func folded(_ text: String) -> String { matching.ignoresCase ? text.uppercased() : text }
    var frequencies: [Character: Int] = [:]
    for value in values { for one in Set(folded(value)) { frequencies[one, default: 0] += 1 } }
    let known = lister.habits.assumesKnownCharacters ? lister.habits.characters[key] : nil
    let possible = Self.printable.filter { (known ?? .max) >> ($0.asciiValue ?? 0) & 1 != 0 }
    let alphabet = Set(folded(String(possible))).union(frequencies.keys)
    let wild = try await wildCards(among: alphabet, findsInfixes: matching.findsInfixes)
    // Some archives keep values that are longer than their type allows.
    let longest = max(key.maximumLength, values.map(\.count).max() ?? 0)
    var found = Found()
    var common: [Character] = []
    var late = 0
    for character in alphabet.subtracting(Self.special).subtracting(wild).sorted() {
      if matching.findsInfixes, late < Self.maximumLateInfixes,
        frequencies[character, default: 0] * 4 <= values.count
      {
        let answer = try await ask("*\(character)*")
        if answer.isLate { late += 1 }
        found.marks.formUnion(answer.marks)
        guard mayBeCut(answer) else { continue }
      }
      common.append(character)
    }
    var waiting = [(start: "", answer: whole)]
    while let (start, answer) = waiting.popLast() {
      guard !lister.isExhausted else { return Found(marks: found.marks, isWhole: false) }
      // A PACS ignores the spaces around a value.
      if start.last != nil, start.last != " " {
        let exact = keys.with(key.tag, start)
        found.add(try await resolve(lister.ask(exact), exact))
      }
      guard start.count < longest else { continue }
      // A wild card repeats the whole question, so it follows only where a value may have it.
      let seen = (answer.sample.map(key.value) + values).map { folded($0) }
      let literal = wild.sorted().filter { character in
        let longer: String = start + [character]
        return seen.contains { $0.hasPrefix(longer) } || character == "_" && answer.count == 0
      }
      let beginnings: [String] = (common + literal).map { start + [$0] }
      for longer in beginnings where longer != " " {
        let isSame =
          answer.count > 0 && answer.sample.count == answer.count
          && answer.sample.allSatisfy { folded(key.value(of: $0)).hasPrefix(longer) }
        let part = isSame ? answer : try await ask(longer.count < longest ? longer + "*" : longer)
        if mayBeCut(part) {
          waiting.append((longer, part))
        } else {
          found.marks.formUnion(part.marks)
        }
      }
    }
    return found
  }

  /// Returns which of "_" and "%" are wild cards, as in a PACS that passes patterns on to SQL.
  private func wildCards(among alphabet: Set<Character>, findsInfixes: Bool) async throws
    -> Set<Character>
  {
    let both: Set<Character> = ["_", "%"]
    var wild: Set<Character> = []
    for character in both.intersection(alphabet).sorted() {
      // Each value may have one such character, but hardly two in a row.
      let pair = String(repeating: character, count: 2)
      let answer = try await ask((findsInfixes ? "*" : "") + pair + "*")
      if answer.sample.contains(where: { !key.value(of: $0).contains(pair) }) {
        wild.insert(character)
      } else if character == "%", answer.count == 0, !answer.isLate, mayBeCut(answer) {
        // The PACS refuses long lists, and no real value makes this one long.
        return both
      }
    }
    return wild
  }

  private func ask(_ pattern: String) async throws -> Answer {
    try await lister.ask(keys.with(key.tag, pattern))
  }

  private func resolve(_ answer: Answer, _ exact: DataSet) async throws -> Found {
    try await mayBeCut(answer)
      ? lister.resolve(answer, exact, by: rest, twice: true) : Found(marks: answer.marks)
  }

  /// Orthanc applies its limit to candidates that ignore case, "_" and "%". So it can give up on a
  /// pattern that nothing matches.
  private func mayBeCut(_ answer: Answer) -> Bool {
    let isLoose = answer.count == 0 && answer.failure == .cancelled
    return lister.mayBeCut(answer) && !(isLoose && lister.habits.cancelsCutLists)
  }

  /// Tries with a known value how the PACS matches this key. Returns nil if it ignores the key.
  private func matching(_ whole: Answer) async throws -> (findsInfixes: Bool, ignoresCase: Bool)? {
    let witness = whole.sample.filter {
      key.value(of: $0).allSatisfy { $0.isASCII && !Self.special.contains($0) }
    }.max { key.value(of: $0).count < key.value(of: $1).count }
    let value = witness.map(key.value) ?? ""
    let absent = try await ask(value.prefix(8) + "~Q~*")
    guard absent.count == 0, absent.failure == nil else { return nil }
    guard let witness, value.count > 1 else { return (true, false) }
    func finds(_ pattern: String) async throws -> Bool {
      let answer = try await ask(pattern)
      return answer.marks.contains(witness.uid.hashValue)
        || answer.count > 1 && lister.mayBeCut(answer)
    }
    let swapped = value.map { $0.isUppercase ? $0.lowercased() : $0.uppercased() }.joined()
    let others = swapped == value ? [] : try await ask(swapped).sample
    let ignoresCase = others.contains { key.value(of: $0) == value }
    let infix = value.dropFirst().prefix(key.maximumLength - 2)
    return (try await finds("*\(infix)*"), ignoresCase)
  }
}
