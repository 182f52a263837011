import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

/// The patients, studies, series or files that a person has named.
struct Targets: ParsableArguments, Sendable {
  struct Named {
    /// The name as the person typed it.
    let text: String
    let target: SubjectTarget

    /// Returns the failure, with a hint if the unknown name may be a Patient ID.
    func explaining(_ failure: CommandFailure) -> CommandFailure {
      guard failure.reason == .notStored, case .uid = target.name else { return failure }
      var failure = failure
      let hint = "if this is a Patient ID, give it as --patient \(printable(text))"
      failure.advice = failure.advice.isEmpty ? hint : "\(hint); \(failure.advice)"
      return failure
    }
  }

  @Argument(
    help: ArgumentHelp(
      "The id of a patient, study, series or file (12 digits are enough), a UID, or an accession "
        + "number.", valueName: "id"))
  var words: [String] = []
  @Option(
    help: ArgumentHelp("A DICOM Patient ID, or a value of the label 'patient'.", valueName: "id"))
  var patient: [String] = []

  static let idAdvice = "give an id from 'sfmedir ls' as an argument, without --patient or --study"

  var texts: [String] { words + patient }

  func validate() throws {
    // An unset variable in a script must not select everything.
    guard !texts.contains("") else { throw ValidationError("an id is empty") }
  }

  func requireOne() throws {
    guard !texts.isEmpty else { throw ValidationError("give at least one id, a UID, or --patient") }
  }

  func resolved(by complete: IDCompletion) async throws -> [Named] {
    var named: [Named] = []
    for try await (word, id) in words.loading({ try await complete.id(beginning: $0) }) {
      let name = id.map(SubjectTarget.Name.id) ?? .uid(word.withoutOuterBlanks)
      named.append(Named(text: word, target: SubjectTarget(name: name)))
    }
    return named
      + patient.map {
        Named(text: $0, target: SubjectTarget(name: .patient($0.withoutOuterBlanks)))
      }
  }
}

/// Targets that a person can also list in a table.
struct ListedTargets: ParsableArguments, Sendable {
  @OptionGroup var typed: Targets
  @OptionGroup var table: CaseTableOptions

  var isEmpty: Bool { typed.texts.isEmpty && table.from == nil }

  func requireOne() throws { if table.from == nil { try typed.requireOne() } }

  private struct Row {
    let line: Int
    let name: CaseName
    let named: Targets.Named
    let claims: [CaseClaim]
  }

  /// What a command does with the cases in a table.
  enum Use {
    /// Whole patients are withheld or released, also ambiguous ones. Dates do not count.
    case consent
    case change
    /// Every doubt about a patient counts.
    case removal
  }

  /// Returns the targets. Throws if a row is ambiguous or contradicts itself.
  func resolved(at owner: Site, for use: Use, _ output: Output) async throws -> [Targets.Named] {
    let rows = try rows(readsDates: use != .consent, output)
    let outcomes = try await owner.label(
      rows.map { LabelChange(target: $0.named.target, claims: $0.claims) }, preview: true)
    let unmatched = zip(rows, outcomes).filter { $1.failure?.error.reason == .notStored }.map(\.0)
    let suggestions = try await Labeller(owner).suggestions(for: unmatched.map(\.name))
    for row in unmatched {
      guard let text = suggestions[row.name] else { continue }
      output.remark(printable("\(table.from ?? "") line \(row.line): \(row.name.absence); \(text)"))
    }
    for (row, outcome) in zip(rows, outcomes) {
      var error = outcome.failure?.error
      if use == .consent, error?.reason != .unusableLabels { continue }
      if use == .removal, outcome.ids.contains(where: { Subject($0)?.level == .patient }) {
        do { _ = try await owner.subjectsToErase(for: row.named.target) } catch let doubt
          as RPCError
          where doubt.reason == .severalPatients
        { error = doubt }
      }
      guard let error, error.reason != .notStored else { continue }
      throw CommandFailure(TableError(line: row.line, error.message), in: table.from ?? "")
    }
    var seen: Set<CaseName> = []
    let listed = rows.filter { seen.insert($0.name).inserted }.map(\.named)
    return try await listed + typed.resolved(by: IDCompletion(owner, at: .imageOwner))
  }

  /// Returns the targets in the table. Throws unless each row has just one name.
  private func rows(readsDates: Bool, _ output: Output) throws -> [Row] {
    let listed = try table.table(readsDates: readsDates, isForChange: true, output)
    return try (listed?.rows ?? []).map { row in
      let texts = row.names.map(\.text)
      guard texts.count == 1, let name = row.names[0].name else {
        let rule =
          texts.count == 1
          ? "a path names no case of a list; give an id, a UID, an accession number or a patient"
          : "\(texts[0]) and \(texts[1]) could both name the case; keep one of their columns"
        throw CommandFailure(TableError(line: row.line, rule), in: table.from ?? "")
      }
      let named = Targets.Named(text: texts[0], target: SubjectTarget(name: name))
      return Row(line: row.line, name: row.names[0], named: named, claims: row.claims)
    }
  }
}

extension SubjectLevel: ExpressibleByArgument {
  public init?(argument: String) { self.init(name: argument) }
}

extension CommandFailure {
  /// Returns the failure for a name that matches nothing which the person may see.
  static func unknown(_ name: String) -> CommandFailure {
    var failure = CommandFailure(
      .notFound, "there is no patient, study, series or file '\(printable(name))'",
      advice: "'sfmedir ls --uids' shows ids and UIDs, and --removed the removed files"
        + (name.count < 12 && name.allSatisfy(\.isHexDigit)
          ? "; an id needs at least 12 digits" : ""),
      code: "NOT_FOUND")
    failure.reason = .notStored
    return failure
  }
}
