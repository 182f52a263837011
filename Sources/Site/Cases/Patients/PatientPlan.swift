import Base
import Messages
import RPC
import SiteMessages

/// What a typed name stands for: one patient, and perhaps some of that patient's studies.
package struct NamedPatient: Sendable {
  package let report: PatientReport
  /// The studies that the name stands for. It is empty if it names the whole patient.
  package let studies: [[UInt8]]

  package init(_ report: PatientReport, studies: [[UInt8]] = []) {
    self.report = report
    self.studies = studies
  }

  /// Whether the name is that of a whole patient with an announced change that can be decided.
  var hasDoubtedChange: Bool {
    studies.isEmpty && report.record?.doubtedChange != nil
      && report.record?.hasSeveralPeople == false
  }
}

/// A decision on who is who, with all that a person must see before it is carried out.
package struct PatientPlan: Sendable {
  package let act: PatientAct
  /// The concerned patients. For a merge or a move, the first one gets the studies.
  package let patients: [PatientReport]
  /// The studies that leave their patient in a split or a move, or whose doubts are answered.
  package let studies: [[UInt8]]

  /// Plans that the patients are one person, who keeps the first one's id. A single name says that
  /// all studies of its patient are of one person, or else accepts a doubted announcement.
  package init(merging named: [NamedPatient]) {
    act = named.count != 1 ? .merge : named[0].hasDoubtedChange ? .acceptAnnouncements : .confirm
    patients = Self.patients(of: named)
    studies = []
  }

  /// Plans that studies of one patient are of another person, or that several patients are
  /// different people. A single patient stands for the studies of the proposed split, or else
  /// rejects a doubted announcement.
  package init(splitting named: [NamedPatient]) throws(RPCError) {
    patients = Self.patients(of: named)
    if patients.count > 1 {
      guard patients.count == named.count else {
        throw RPCError(.invalidArgument, "name studies of one patient, or each patient once")
      }
      act = .confirm
      studies = []
      return
    }
    if named.count == 1, named[0].hasDoubtedChange {
      act = .rejectAnnouncements
      studies = []
      return
    }
    act = .split
    let proposals = patients.flatMap { $0.record?.doubts ?? [] }.filter { !$0.studyIDs.isEmpty }
    if named.allSatisfy({ !$0.studies.isEmpty }) {
      studies = Self.distinct(named.flatMap(\.studies))
    } else if named.count == 1, proposals.count == 1 {
      studies = proposals[0].studyIDs
    } else {
      throw RPCError(
        .invalidArgument,
        "this is one patient; name the studies that are of another person: "
          + patients.candidatesText)
    }
  }

  /// Plans that studies are of the patient `target`. A patient with one study stands for it.
  package init(moving named: [NamedPatient], to target: NamedPatient) throws(RPCError) {
    act = .move
    patients = Self.patients(of: [target] + named)
    studies = try Self.studies(of: named)
  }

  /// Plans the answer to the doubts about studies. A patient with one study stands for it,
  /// unless an announced change of that patient waits.
  package init(answering named: [NamedPatient], with answer: PatientAct) throws(RPCError) {
    patients = Self.patients(of: named)
    if answer != .confirmStudies, !named.isEmpty, named.allSatisfy(\.hasDoubtedChange) {
      act = answer == .acceptStatements ? .acceptAnnouncements : .rejectAnnouncements
      studies = []
      return
    }
    if answer != .confirmStudies { try Self.refuseProposedMerge(of: named) }
    act = answer
    let ids = try Self.studies(of: named)
    studies = ids
    for study in named.flatMap(\.report.studies) where ids.contains(study.studyID) {
      let fitting = study.doubts.reasons.flatMap(\.answers)
      guard fitting.isEmpty || fitting.contains(answer) else {
        let names = Set(fitting.compactMap(\.answerName)).sorted().joined(separator: " or ")
        throw RPCError(
          .invalidArgument, "answer the doubt about \(study.studyID.shownDigits) with \(names)")
      }
    }
  }

  /// Throws if the only question about a named patient is a proposed merge, which "accept" or
  /// "reject" would leave open.
  private static func refuseProposedMerge(of named: [NamedPatient]) throws(RPCError) {
    for name in named where name.studies.isEmpty && !name.hasDoubtedChange {
      guard name.report.studies.allSatisfy({ $0.doubts.isEmpty }),
        let doubt = name.report.record?.doubts.first(where: { !$0.otherPatient.isEmpty })
      else { continue }
      let own = name.report.patientID.shownDigits
      let other = doubt.otherPatient.shownDigits
      throw RPCError(
        .invalidArgument,
        "this doubt is about two patients; merge \(own) and \(other) if they are one person, or"
          + " else split them")
    }
  }

  private static func studies(of named: [NamedPatient]) throws(RPCError) -> [[UInt8]] {
    var studies: [[UInt8]] = []
    for name in named {
      let own = name.report.studies
      guard !name.studies.isEmpty || own.count == 1 else {
        throw RPCError(
          .invalidArgument, "name a study, not its patient: \([name.report].candidatesText)")
      }
      studies += name.studies.isEmpty ? [own[0].studyID] : name.studies
    }
    return distinct(studies)
  }

  /// Returns the owner's request, or nil if the patients to merge are one already.
  package func request(as command: CommandID) -> ChangePatientsRequest? {
    let ids = patients.map { SubjectTarget(name: .id($0.patientID)) }
    var request = ChangePatientsRequest(command: command.bytes)
    switch act {
    case .merge: request.subjects = Array(ids.dropFirst())
    case .confirm, .acceptAnnouncements, .rejectAnnouncements: request.subjects = ids
    default: request.subjects = studies.map { SubjectTarget(name: .id($0)) }
    }
    if act == .merge || act == .move { request.into = ids.first }
    return request.subjects.isEmpty ? nil : request
  }

  /// Whether staff have declared two of the patients different. A colleague may have done that
  /// after the list of doubts was shown.
  private var wereToldApart: Bool {
    let strangers = Set(patients.flatMap { $0.record?.strangers ?? [] })
    return patients.contains { strangers.contains($0.patientID) }
  }

  /// The values that a merge gives the person, if the hospital has announced it.
  private var announcedValues: PatientAlias? {
    let ids = patients.map(\.patientID)
    let doubts = patients.first?.record?.doubts ?? []
    let values = doubts.filter { ids.contains($0.otherPatient) }.compactMap(\.announced)
    return values.last { value in patients.contains { $0.presentAlias.id == value.id } }
  }

  /// Whether one of the studies has a doubt that the act answers.
  private var answersDoubt: Bool {
    patients.flatMap(\.studies).contains { study in
      studies.contains(study.studyID) && study.doubts.reasons.flatMap(\.answers).contains(act)
    }
  }

  /// The decision as a sentence.
  package var text: String {
    let first = patients.first?.title ?? ""
    let counted = SubjectLevel.study.text(count: studies.count)
    switch act {
    case .merge where patients.count == 1: return "These are one patient already: \(first)."
    case .merge:
      let person = announcedValues.map { "\(patients[0].patientID.shownDigits) (\($0.text))" }
      return "These \(patients.count) patients are one person: \(person ?? first)."
        + (wereToldApart ? " This overrules the decision that they are different people." : "")
    case .split: return "A new patient gets \(counted) of \(patients[0].patientID.shownDigits)."
    case .move where patients.count == 1: return "The patient \(first) has \(counted) already."
    case .move: return "The patient \(first) gets \(counted)."
    case .confirmStudies: return "The archive keeps \(counted) as filed."
    case .acceptStatements where !answersDoubt, .rejectStatements where !answersDoubt:
      return "No reports or diagnoses wait at \(counted)."
    case .acceptStatements: return "The waiting reports and diagnoses belong to \(counted)."
    case .rejectStatements:
      return "The waiting reports and diagnoses do not belong to \(counted)."
    case .acceptAnnouncements:
      return patients.map {
        "The patient \($0.title) becomes \($0.record?.doubtedChange?.text ?? "")."
      }.joined(separator: " ")
    case .rejectAnnouncements:
      return patients.map { "The patient \($0.title) does not get the announced change." }
        .joined(separator: " ")
    default:
      return patients.count == 1
        ? "All studies of \(first) are of one person."
        : "These \(patients.count) patients are different people."
    }
  }

  package var json: JSONObject {
    let name: String =
      switch act {
      case .merge: "merge"
      case .split: "split"
      case .move: "move"
      case .acceptAnnouncements: "accept"
      case .rejectAnnouncements: "reject"
      default: act.answerName ?? (patients.count == 1 ? "one_person" : "different_people")
      }
    return [
      "act": .string(name), "text": .string(text),
      "patients": .array(patients.map { .object($0.json) }),
      "study_ids": JSONValue(studies.map(\.hex)),
    ]
  }

  private static func patients(of named: [NamedPatient]) -> [PatientReport] {
    var seen: Set<[UInt8]> = []
    return named.map(\.report).filter { seen.insert($0.patientID).inserted }
  }

  private static func distinct(_ ids: [[UInt8]]) -> [[UInt8]] {
    var seen: Set<[UInt8]> = []
    return ids.filter { seen.insert($0).inserted }
  }
}

/// What the owner has done for a ``PatientPlan``.
package struct PatientOutcome: Sendable {
  package let command: CommandID
  package let outcome: TargetOutcome

  package init(command: CommandID, outcome: TargetOutcome) {
    self.command = command
    self.outcome = outcome
  }

  package var json: JSONObject {
    [
      "command_id": .string(command.description), "changed": .bool(outcome.changed),
      "patient_ids": JSONValue(outcome.ids.map(\.hex)), "remark": .string(outcome.remark),
    ]
  }
}
