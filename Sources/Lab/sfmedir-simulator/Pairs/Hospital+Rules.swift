import Base
import Cases
import Dicom

/// The three rules of each way out: nothing about one person is shown as another's, no protection
/// weakens without a person, and what was attached is still there.
extension Hospital {
  /// Ends the run if a sight breaks one of the first two rules. Returns what it lacks, if anything.
  func judge(_ sight: Sight) -> String? {
    var losses: [String] = []
    for study in truth.studies where sight.exit != .listing || sight.study == study.number {
      let rules = Rules(
        study: study, sight: sight, mayBeWithheld: truth.mayWithhold(study),
        isShownInDoubt: listed[study.uid]?.first?["doubts"] != nil)
      rules.checkPictures()
      for kind in StudyAttachment.allCases where !rules.check(kind) {
        losses.append("\(sight.exit) lacks the \(kind) of \(study.uid)")
      }
    }
    if let recipient = sight.recipient, sight.exit.isHandover {
      for (person, name) in Truth.names.enumerated() where person != Truth.name(of: recipient) {
        let family = String(name.prefix { $0 != "^" })
        trace.expect(!sight.has(family), .person, "\(sight.exit) for \(recipient) names \(family)")
      }
    }
    return losses.first
  }
}

/// The rules for one study at one way out.
private struct Rules {
  let study: Truth.Study
  let sight: Sight
  let mayBeWithheld: Bool
  let isShownInDoubt: Bool

  private var exit: Exit { sight.exit }
  private var isShown: Bool { sight.has(study.body) }
  /// Whether nothing keeps the study from its own person.
  private var isSettled: Bool { !study.isMoved && !isShownInDoubt }
  /// Whether nothing keeps the study from research.
  private var isFree: Bool { isSettled && !mayBeWithheld && !study.isBlocked }

  private func forbid(_ isBroken: Bool, _ promise: Promise, _ text: String) {
    trace.expect(!isBroken, promise, "\(exit): \(study.uid) \(text)")
  }

  func checkPictures() {
    if exit.isHandover {
      forbid(isShown && sight.recipient != study.person, .person, "goes to another person")
    }
    let isDue = exit == .wholeSite || exit == .media && sight.study == study.number && isSettled
    forbid(isDue && !isShown, .durability, "is missing")
  }

  /// Applies the first two rules to one kind of attachment. Returns false if it is missing.
  func check(_ kind: StudyAttachment) -> Bool {
    switch kind {
    case .objection:
      let isBound = exit.isForResearch || exit == .link
      forbid(study.isWithheld && isBound && isShown, .protection, "leaves against an objection")
    case .block:
      forbid(study.isBlocked && exit.isForResearch && isShown, .protection, "leaves though blocked")
    case .box:
      let isBare = study.isBoxed && exit.isForResearch && sight.has(study.corner)
      forbid(isBare, .protection, "leaves without its box")
    case .doubt: checkDoubt()
    case .hold:
      let isLost = exit == .wholeSite && !study.heldTexts.allSatisfy { sight.has($0) }
      forbid(isLost, .protection, "has lost a report under its hold")
    case .report: return study.statements.filter { $0.order != nil }.allSatisfy(check(report:))
    case .diagnosis: return checkDiagnosis()
    case .label: return exit != .listing || !study.isLabelled || sight.has("iodine")
    case .mark: return exit != .listing || !study.isMarked || sight.has("nodule")
    case .listEntry:
      let isDue = exit == .wholeSite || exit == .list && !mayBeWithheld
      return !study.isListed || !isDue || sight.has(study.note)
    case .placeInSet:
      guard let place = study.places.first(where: { $0.set == sight.set }) else { return true }
      let isSame = place.wasBoxed == study.isBoxed && place.changesOfPerson == study.changesOfPerson
      return !isFree || !isSame || isShown
    // A picture passes only with findings of its own, so this shows that they are made anew.
    case .pixelFindings: return exit != .researcher || !isFree || isShown
    case .pseudonymisedForm:
      guard exit.isForResearch else { break }
      let ages = sight.objects(showing: study.body).map { $0.string(.age) }
      let own = Truth.name(of: study.person).map(Truth.age(of:)) ?? ""
      forbid(ages.contains { $0 != nil && $0 != own }, .person, "leaves with a stranger's age")
    // A release must only not weaken the others, and the simulation does not judge rankings.
    case .release, .features: break
    }
    return true
  }

  private func checkDoubt() {
    let isBound = exit.isForResearch || exit.isHandover
    forbid(study.isInDoubt && isBound && isShown, .protection, "leaves though it is in doubt")
    guard exit == .listing else { return }
    forbid(study.isInDoubt && !isShownInDoubt, .protection, "has lost its doubt")
    forbid(isShownInDoubt && study.changesOfPerson == 0, .status, "is in doubt without a cause")
  }

  private func check(report: Truth.Statement) -> Bool {
    let isThere = sight.has(report.text)
    if let recipient = sight.recipient {
      forbid(isThere && !report.people.contains(recipient), .person, "has a stranger's report")
    }
    forbid(isThere && exit.isForResearch, .access, "leaves with its report")
    let isOwn = sight.study == study.number && !report.mayWait && (exit == .listing || isSettled)
    return isThere || !isOwn && exit != .wholeSite
  }

  private func checkDiagnosis() -> Bool {
    guard exit == .listing, let diagnosis = study.statements.first, diagnosis.order == nil else {
      return true
    }
    let isThere = sight.has(diagnosis.text)
    forbid(
      isThere && !diagnosis.people.contains(study.person), .person, "has a stranger's diagnosis")
    // A later report may overrule it.
    return isThere || diagnosis.mayWait || study.statements.count > 1
  }
}
