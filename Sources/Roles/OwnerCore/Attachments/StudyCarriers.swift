import Base
import Cases
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// Lets pictures that go to another study depend on the consents of their former one. A study that
/// gets another patient keeps its consents.
struct ObjectionCarrier: AttachmentCarrier {
  var attachments: [StudyAttachment] { [.objection] }

  func carry(_ attachments: [StudyAttachment], along passages: [Passage], in draft: Draft)
    async throws
  {
    let leaving = passages.filter { $0.from.study != $0.to.study }
    // The rows of an undo come from the history, and so without their consents.
    let own = leaving.filter(\.isUndo).map { draft.naming.consentToken(unnamed: $0.from.study) }
    if !own.isEmpty { try await PatientRegister(draft).survey(own.map(\.bytes)) }

    var withheld: Set<StudyID> = []
    for passage in leaving {
      let study = passage.to.study
      let wasWithheld = draft.isWithheld(study)
      try draft.add(consents: draft.consents(leaving: passage.from.study), to: study)
      guard !wasWithheld, draft.isWithheld(study), draft[.study(study)].version > 0 else {
        continue
      }
      withheld.insert(study)
      draft.patients.withheld.insert(PatientConsent(of: study, in: draft))
    }
    if withheld.isEmpty { return }
    // Masters refuse a commit that shares a file of a withheld patient.
    for object in draft.found.all where withheld.contains(object.lineage.study) {
      draft[.series(object.lineage.series)].facts.collection = ""
      Sharing(draft: draft).align([object])
    }
  }
}

/// Puts a study in doubt if it gets pictures of a study in doubt.
struct DoubtCarrier: AttachmentCarrier {
  var attachments: [StudyAttachment] { [.doubt] }

  func carry(_ attachments: [StudyAttachment], along passages: [Passage], in draft: Draft)
    async throws
  {
    let leaving = passages.filter { $0.from.study != $0.to.study }
    if leaving.isEmpty { return }
    // A deleted row comes with no record, but the commit must state its version.
    try await draft.load([], .samples, typed: leaving.map { RowName.doubts($0.from.study).id })
    for passage in leaving {
      let study = passage.to.study
      draft.depend(on: .doubts(passage.from.study))
      // A doubt about statements goes where these go. Others may be answered by the new place.
      let open = draft.doubts(of: passage.from.study).open.filter {
        $0.reason != .statements && $0.otherStudy != study.bytes
          && $0.otherPatient != passage.to.patient.bytes
      }
      if open.isEmpty { continue }
      try await draft.editDoubts(of: study) { doubts in
        for doubt in open { doubts.raise(doubt) }
      }
    }
  }
}
