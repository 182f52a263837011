import Base
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// What the rows of their study and patient say about some files, as the gate needs it for sharing.
package struct Filing {
  fileprivate let rules: [CollectionRule]
  fileprivate let isWithheld: Bool
  fileprivate let doubts: [StudyDoubt]
  fileprivate let misnaming: Misnaming

  /// Whether the gate keeps the files at the site because of a doubt or another person's values.
  package var isQuestioned: Bool {
    var known = Gate.Case(FileMetadata(), isWithheld: false, pixels: .admitted)
    known.doubts = doubts
    known.misnaming = misnaming
    return (try? Gate.decide(known, for: .research).get()) == nil
  }

  /// Asks the gate whether the files may be in a collection that other sites can get. Nothing can
  /// paint them there.
  func decide(_ files: FileMetadata, pixels: Gate.Pixels = .unchecked, in collection: String)
    -> Result<Permit, Gate.Refusal>
  {
    var known = Gate.Case(
      files, isWithheld: isWithheld, pixels: pixels,
      accepted: rules.accepted(for: files, in: collection))
    known.doubts = doubts
    known.misnaming = misnaming
    return Gate.decide(known, for: .research)
  }
}

extension Draft {
  /// Returns the study that an object will have after the commit.
  package func study(holding object: FoundObject) -> StudyID {
    lineage(of: object.lineage.series)?.study ?? object.lineage.study
  }

  /// Returns how an object will be filed after the commit.
  package func filing(of object: FoundObject) -> Filing {
    filing(of: object.common, in: study(holding: object))
  }

  func filing(of files: FileMetadata, in study: StudyID) -> Filing {
    let patient = PatientID(self[.study(study)].facts.parent)
    let record = patient.flatMap { self[.patient($0)].value(PatientRecord.self) }
    return Filing(
      rules: owner.rules, isWithheld: isWithheld(study) || damaged.contains(.doubts(study)),
      doubts: doubts(of: study).open, misnaming: record?.misnaming(of: files) ?? .unspecified)
  }
}
