import ArgumentParser
import ClusterClient
import Messages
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
    for word in words {
      let name = try await complete.id(beginning: word).map(SubjectTarget.Name.id) ?? .uid(word)
      named.append(Named(text: word, target: SubjectTarget(name: name)))
    }
    return named + patient.map { Named(text: $0, target: SubjectTarget(name: .patient($0))) }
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
