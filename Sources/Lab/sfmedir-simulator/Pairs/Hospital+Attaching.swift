import Base
import Cases

/// How people attach things to studies. A new kind of attachment must get its case here, and one in
/// the rules.
extension Hospital {
  func attach(_ kind: StudyAttachment, to number: Int) async {
    var study = truth.studies[number]
    let id = value("study_id", of: study)
    let file = value("file_id", of: study)
    trace("pairs", "\(kind) for \(study.uid)")
    trace.count("attachments: \(kind)")
    switch kind {
    case .objection: return await object(study.person)
    case .placeInSet: return await freeze()
    case .hold:
      guard mayHold(study) else { return }
      await sfmedir.expect("admin hold \(id) --reason claim")
      study.isHeld = true
    case .block:
      guard await review(study, "\(file) --block") else { return }
      study.isBlocked = true
    case .box:
      guard await review(study, "\(file) --add-box \(Truth.box)") else { return }
      study.isBoxed = true
    case .release:
      // The release of a blocked picture would be a person's decision against the block.
      if !study.isBlocked { await sfmedir("admin review \(file) --release") }
    case .report: await report(on: &study)
    case .diagnosis:
      guard study.statements.isEmpty else { return }
      await sfmedir.expect("label \(id) diagnosis=C71.9")
      study.statements.append(Truth.Statement(text: "C71.9", order: nil, people: [study.person]))
    case .label:
      let holder = Random.element([id, value("series_id", of: study)])!
      await sfmedir.expect("label \(holder) contrast=iodine")
      study.isLabelled = true
    case .mark:
      await sfmedir.expect("label \(file) finding=nodule --box 8,8,4,4")
      study.isMarked = true
    case .listEntry:
      guard await sfmedir("lists teaching --add \(file) --note \(study.note)").isSuccess else {
        return
      }
      study.isListed = true
    // Events raise doubts, and jobs derive the others.
    case .doubt, .features, .pixelFindings, .pseudonymisedForm: break
    }
    truth.studies[number] = study
  }

  /// Makes a decision of the review, and returns whether it is in force. The review does not open
  /// the pictures of a withheld patient.
  private func review(_ study: Truth.Study, _ words: String) async -> Bool {
    let mayFail = truth.mayWithhold(study)
    return await sfmedir.insist("admin review \(words)") { $0.isSuccess || mayFail }.isSuccess
  }

  private func object(_ person: Int) async {
    // With many objectors, little would leave.
    guard person < Truth.names.count, truth.objectors.isEmpty, Random.chance(0.5) else { return }
    await sfmedir.expect("admin study withhold --patient P\(person)")
    truth.objectors.insert(person)
    for study in truth.studies where study.person == person {
      truth.studies[study.number].isWithheld = true
    }
  }

  /// Imports an HL7 result for the study's person: a new report, or the correction of one.
  private func report(on study: inout Truth.Study) async {
    let person = study.person
    guard person < Truth.names.count else { return }
    let number = fresh()
    let corrected = study.statements.lastIndex { $0.order != nil && !$0.mayWait }
    let order = corrected.flatMap { study.statements[$0].order } ?? number
    let status = corrected == nil ? "F" : "C"
    let text = "Report\(number)r"
    let time = "\(2100 + number)0101"
    let identity = [Truth.names[person], "", Truth.birthDate(of: person), Truth.sex(of: person)]
    let gap = String(repeating: "|", count: 15)
    let segments = [
      "MSH|^~\\&|||||\(time)||ORU^R01|\(number)|P|2.5",
      "PID|||\(study.patientID)||\(identity.joined(separator: "|"))",
      "OBR|1||F\(order)\(gap)\(study.accession)||||\(time)|||\(status)",
      "OBX|1|TX|x||\(text)||||||\(status)", "",
    ]
    let path = "/results/\(number).hl7"
    sfmedir.host.put(Array(segments.joined(separator: "\r").utf8), at: path)
    let outcome = await sfmedir("label --import \(path)")
    guard outcome["label"].first?.string("status") == "changed" else { return }
    guard let corrected else {
      return study.statements.append(Truth.Statement(text: text, order: order, people: [person]))
    }
    if study.isHeld { study.heldTexts.append(study.statements[corrected].text) }
    study.statements[corrected].text = text
  }

  /// Freezes all that may leave as a data set without names.
  private func freeze() async {
    guard truth.sets.count < 2 else { return }
    let name = "set-\(fresh())"
    guard await sfmedir("admin dataset freeze \(name) --pseudonymised").isSuccess else { return }
    truth.sets.append(name)
    let sight = await fetch(set: name)
    for study in truth.studies where sight.has(study.body) {
      truth.studies[study.number].places.append(
        Truth.Place(set: name, wasBoxed: study.isBoxed, changesOfPerson: study.changesOfPerson))
    }
  }
}
