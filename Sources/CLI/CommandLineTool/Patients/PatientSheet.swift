import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import SiteMessages
import Terminal

/// Prints patients with their names, birth dates and studies.
struct PatientSheet {
  let output: Output

  /// Prints a patient.
  ///
  /// - Parameters:
  ///   - report: the patient.
  ///   - withDoubts: whether to name the patients who may be the same person, or are not.
  ///   - column: the title of a further column of the studies, and the text for each.
  func print(
    _ report: PatientReport, withDoubts: Bool = false,
    column: (title: String, text: (PatientStudy) -> String)? = nil
  ) {
    let title = "\(report.patientID.shortID)  \(report.presentAlias.text)"
    output.print(output.styled(printable(title + (report.withheld ? ", withheld" : "")), .bold))
    var notes = report.aliases.dropFirst().map { "also \($0.text)" }
    if withDoubts, let record = report.record {
      notes += record.doubts.map {
        $0.otherPatient.isEmpty
          ? "may be several people" : "may be the same person as \($0.otherPatient.shortID)"
      }
      if let change = record.doubtedChange { notes.append("announced, in doubt: \(change.text)") }
      notes += record.strangers.map { "is not \($0.shortID)" }
    }
    notes += report.holds.map(\.text)
    for study in report.studies where withDoubts {
      notes += study.doubts.reasons.map { "\(study.studyID.shortID) is in doubt: \($0.clause)" }
    }
    var table = Table([
      .init("study"), .init("date"), .init("modality"), .init("accession"), .init("files", .right),
      .init("description"), .init("its files state"), .init("hold"), .init(column?.title ?? ""),
    ])
    for study in report.studies {
      var stated = study.stated ?? report.presentAlias
      if stated.issuer.isEmpty { stated.issuer = report.presentAlias.issuer }
      let files = study.counts?.files ?? 0
      table.add([
        study.studyID.shortID, study.shownDate, study.modalities.joined(separator: " "),
        study.accession, files == 0 ? "removed" : "\(files)", study.description,
        stated.text == report.presentAlias.text ? "" : study.stated?.text ?? "",
        study.holdIDs.map(\.shortID).joined(separator: " "), column?.text(study) ?? "",
      ])
    }
    let studies = report.studies.isEmpty ? ["no study"] : table.withoutEmptyColumns.lines()
    for line in notes.map(printable) + studies { output.print("  \(line)") }
    output.print()
  }

  func print(_ doubt: OpenDoubt) {
    output.print(doubt.text)
    for report in doubt.patients {
      print(
        report, column: ("proposal", { doubt.studyIDs.contains($0.studyID) ? "split off" : "" }))
    }
    let words = { (ids: [[UInt8]]) in ids.map(\.shortID).joined(separator: " ") }
    for (title, alias) in zip(["announced:", "formerly: "], doubt.announced) {
      output.print(printable("\(title)  \(alias.text)"))
    }
    if !doubt.announced.isEmpty { output.print() }
    if doubt.patients.count == 1, !doubt.announced.isEmpty {
      let command = "sfmedir patient decide \(words(doubt.namesToMerge))"
      output.print("if it is this person:  \(command) accept")
      output.print("if not:                \(command) reject")
      return output.print()
    }
    output.print("if one person:        sfmedir patient merge \(words(doubt.namesToMerge))")
    output.print("if different people:  sfmedir patient split \(words(doubt.namesToSplit))")
    output.print()
  }

  func print(_ doubted: DoubtedStudy) {
    let id = doubted.study.studyID
    let reason = doubted.doubt.reason
    let marks: [[UInt8]: String] = [id: "in doubt"]
    output.print(reason.text)
    for report in doubted.patients {
      let mark = { (study: PatientStudy) -> String in
        marks[study.studyID] ?? (study.studyID == doubted.doubt.otherStudy ? "same pictures" : "")
      }
      print(report, column: ("doubt", mark))
    }
    for text in doubted.waiting {
      output.print("This waits:")
      for line in text.split(whereSeparator: \.isNewline) {
        output.print("  \(printable(String(line)))")
      }
      output.print()
    }
    output.print(reason.advice)
    if reason == .refiled { output.print("  sfmedir rm \(id.shortID)") }
    if reason == .takenBack { output.print("  sfmedir history \(id.shortID)") }
    for answer in reason.answers.compactMap(\.answerName) {
      output.print("  sfmedir patient decide \(id.shortID) \(answer)")
    }
    output.print()
  }

  func print(_ plan: PatientPlan) {
    let answer = plan.act.answerName
    let mark = answer ?? "moves"
    for report in plan.patients {
      print(
        report, withDoubts: answer != nil,
        column: ("decision", { plan.studies.contains($0.studyID) ? mark : "" }))
    }
    output.print(printable(plan.text))
  }

  /// Shows whom an erasure of the ids takes. Throws if the site's owner cannot say, because
  /// nobody may order or sign an erasure unseen.
  func printErasure(of ids: [[UInt8]], in cluster: ClusterConnection) async throws {
    let shares: [ErasurePreview.Share]
    do {
      shares = try await cluster.site(.imageOwner).patients.preview(ofErasing: ids).shares
    } catch {
      try Task.checkCancellation()
      var failure = CommandFailure(error, during: "showing the patients of this erasure")
      failure.advice =
        "nothing was ordered or signed; repeat the command when an owner's daemon of this version"
        + " answers at your site"
      throw failure
    }
    // Also without shares: replaced copies may be all that is left of a patient.
    defer {
      if ids.contains(where: { Subject($0)?.level == .patient }) {
        output.print(
          "The erasure of a patient also takes the former versions and the waiting statements\n"
            + "that name this patient in other patients' studies. They are not listed here.\n"
            + "A legal hold on such a version refuses the whole erasure.\n")
      }
    }
    if shares.isEmpty { return warn(Self.causeOfEmptyErasure(of: ids)) }
    output.print("The erasure takes these studies for good, with removed and replaced copies:\n")
    for share in shares {
      output.emit(JSONObject(type: "erased_patient", share.json))
      print(share.report, column: ("erased", share.extent))
      if share.untouchedStudies > 0 {
        let count = SubjectLevel.study.text(count: share.untouchedStudies)
        output.print("  Not erased: \(count) of this patient.\n")
      }
    }
  }

  /// Says why an erasure shows no study, and whether it keeps studies out.
  static func causeOfEmptyErasure(of ids: [[UInt8]]) -> String {
    guard ids.contains(where: { Subject($0)?.level == .patient }) else {
      return "nothing with these ids is stored at your site, so other studies of these patients"
        + " are not kept out"
    }
    return "they have no study at your site. Their earlier studies are kept out only if a waiting"
      + " message, a report or a former version names them"
  }

  func warn(_ cause: String) {
    let text = "the patients of this erasure cannot be shown: \(cause)"
    output.emit(["type": "no_preview", "remark": .string(text)])
    output.remark(printable(text))
  }
}

extension JSONObject {
  /// Creates a line of `--json` with the members of an object.
  init(type: String, _ object: JSONObject) {
    self = ["type": .string(type)]
    for member in object.members { self[member.key] = member.value }
  }
}
