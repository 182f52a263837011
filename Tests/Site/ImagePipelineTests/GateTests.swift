import Base
import ImagePipeline
import ImageTestSupport
import Messages
import SiteMessages
import SiteRules
import TestScheduling
import Testing

@Suite(.computes) struct GateTests {
  private func refusals(_ files: Gate.Case) -> [Gate.Refusal?] {
    [Purpose.care, .unspecified, .browsing, .research].map {
      if case .failure(let refusal) = Gate.decide(files, for: $0) { refusal } else { nil }
    }
  }

  @Test func aStudyInDoubtNeitherLeavesNorTeaches() {
    var files = Gate.Case(FileMetadata(isSynthetic: true), isWithheld: false)
    files.doubts = [StudyDoubt(reason: .takenBack)]
    #expect(refusals(files) == [nil, nil, nil, .inDoubt(.takenBack)])
    for learner in [Gate.Learner.site, .campaign] {
      #expect((try? Gate.decide(files, for: learner).get()) == nil)
    }
  }

  @Test func filesNameAStrangerUnlessATypingErrorExplainsThem() {
    func misnaming(_ id: String, _ name: String, _ sex: String = "F", hasRival: Bool = false)
      -> Misnaming
    {
      var record = PatientRecord(aliases: [PatientAlias(id: "2", name: "Berg^Mia", sex: "F")])
      record.strangers = hasRival ? [[1]] : []
      var dicom = DicomAttributes(patientID: id, patientName: name)
      dicom.sex = sex
      return record.misnaming(of: FileMetadata(dicom: dicom))
    }
    #expect(misnaming("2", "BERG^MIA", hasRival: true) == .unspecified)
    #expect(misnaming("2", "Conrad^Mia") == .unspecified)
    #expect(misnaming("2", "Berg^Mia", "M") == .unspecified)
    #expect(misnaming("TRAUMA", "Unknown^Male", "M") == .unspecified)
    #expect(misnaming("2", "Berg^Lena") == .name)
    #expect(misnaming("2", "Berg^Mia", "M", hasRival: true) == .values)
    #expect(misnaming("1", "Albers^Anna") == .values)
  }

  @Test func eachPurposeAdmitsNoMoreThanTheOneBefore() {
    let head = FileMetadata(burntInText: true, mayShowFace: true, isSynthetic: true)
    #expect(refusals(.init(head, isWithheld: true)) == [nil, .withheld, .withheld, .withheld])
    let onlyResearchRefuses: [(Gate.Case, Gate.Refusal?)] = [
      (.init(head, isWithheld: false), .pixels([.text, .face])),
      (.init(head, isWithheld: false, accepted: [.text]), .pixels([.face])),
      (.init(head, isWithheld: false, accepted: [.text, .face]), nil),
      (.init(FileMetadata(staysAtSite: "a report"), isWithheld: false), .staysAtSite("a report")),
      (.init(FileMetadata(), isWithheld: false, hasSharedForm: false), .noSharedForm),
      (.init(FileMetadata(), isWithheld: false, accepted: [.text, .face]), .unchecked),
      (.init(nil, isWithheld: false), .noSharedForm),
    ]
    for (files, refusal) in onlyResearchRefuses {
      #expect(refusals(files) == [nil, nil, nil, refusal])
    }
  }

  @Test func aCampaignLearnsOnlyFromWhatLeavesUnpainted() {
    func refusals(_ files: Gate.Case) -> [Gate.Refusal?] {
      [Gate.Learner.site, .campaign].map {
        if case .failure(let refusal) = Gate.decide(files, for: $0) { refusal } else { nil }
      }
    }
    let real = FileMetadata()
    let synthetic = FileMetadata(burntInText: true, isSynthetic: true)
    let box = ReviewBox(region: PictureRegion(width: 4, height: 4))
    var painted = Gate.Case(real, isWithheld: false, pixels: .found(.init(painted: [box])))
    painted.paints = true
    #expect(refusals(painted) == [nil, .pixels([.text])])
    #expect(refusals(.init(real, isWithheld: false)) == [nil, .unchecked])
    #expect(refusals(.init(real, isWithheld: false, pixels: .found(.init()))) == [nil, nil])
    #expect(refusals(.init(synthetic, isWithheld: false)) == [nil, nil])
    for files in [real, synthetic] {
      #expect(refusals(.init(files, isWithheld: true)) == [.withheld, .withheld])
    }
  }

  @Test func anApprovalLetsADiagnosisLeaveUnlessItNamesThePatient() {
    let patient = [FileMetadata(dicom: DicomAttributes(patientName: "Albers^Anna"))]
    func verdicts(_ value: String) -> [Gate.DiagnosisVerdict] {
      [false, true].map { Gate.decide(diagnosis: value, of: patient, isApproved: $0) }
    }
    #expect(verdicts("glioma") == [.leaves, .leaves])
    #expect(verdicts("Zwackelmann lesion") == [.needsApproval, .leaves])
    #expect(verdicts("glioma of Anna") == [.namesPatient, .namesPatient])
  }

  @Test func aFindingDecidesWhatLeavesAndWhatIsPainted() {
    let box = ReviewBox(region: PictureRegion(width: 4, height: 4))
    func verdict(_ file: FileFinding, _ accepted: Set<Gate.PixelRisk> = [], paints: Bool = true)
      -> Result<Int, Gate.Refusal>
    {
      var known = Gate.Case(
        FileMetadata(), isWithheld: false, pixels: .found(file), accepted: accepted)
      known.paints = paints
      return Gate.decide(known, for: .research).map(\.boxes.count)
    }
    #expect(verdict(.init(painted: [box])) == .success(1))
    #expect(verdict(.init(painted: [box]), paints: false) == .failure(.pixels([.text])))
    #expect(verdict(.init(painted: [box]), [.text], paints: false) == .success(0))
    #expect(verdict(.init(painted: [box], hasAddedBoxes: true), [.text]) == .success(1))
    #expect(verdict(.init(isHead: true), [.text]) == .failure(.pixels([.face])))
    #expect(verdict(.init(isHead: true, painted: [box], isReleased: true)) == .success(1))
    #expect(verdict(.init(isDocument: true)) == .failure(.pixels([.text])))
    #expect(verdict(.init(isBlocked: true), [.text, .face]) == .failure(.blocked))
    #expect(verdict(.init(failure: "crash"), [.text]) == .failure(.checkFailed("crash")))
    let blind = FileFinding.withoutDetector
    #expect(verdict(.init(failure: blind), [.face]) == .failure(.noDetector))
    #expect(verdict(.init(failure: blind, isOriginalSlice: true)) == .success(0))
  }

  @Test func manyFindingsTakePagesThatMustFitTheirRow() throws {
    let files = (0..<6000).map { number in
      FileFinding(fileID: FileID(marking: Array(sha256(Array("\(number)".utf8)).prefix(16))).bytes)
    }
    let (check, pages) = CheckedPixels(files: files).rows
    #expect(check.files.isEmpty && pages.count == 3)
    var values = pages.map { $0.encoded() }
    #expect(CheckedPixels(check, pages: values)?.files.count == 6000)
    values.swapAt(0, 1)
    #expect(CheckedPixels(check, pages: values) == nil)
    #expect(CheckedPixels(files: [files[0]]).rows.check.files == [files[0]])
  }

  @Test func aCallGetsTheStricterOfItsPurposeAndItsCallersLimit() {
    func purposes(widest: Purpose) -> [Purpose] {
      [Purpose.unspecified, .care, .browsing, .research].map {
        Gate.purpose(stated: $0, widest: widest)
      }
    }
    #expect(purposes(widest: .care) == [.browsing, .care, .browsing, .research])
    #expect(purposes(widest: .browsing) == [.browsing, .browsing, .browsing, .research])
    #expect(purposes(widest: .research) == [.research, .research, .research, .research])
  }

  @Test func noKeysAreSealedForACollectionWithoutAPermit() async throws {
    let cipher = RowCipher(site: "main", keys: TestImages.keys())
    var row = try await TestObject([TestImages.png()]).rows[0]
    row.facts.collection = "research"
    #expect(throws: PipelineError.self) { try cipher.commit(of: [row]) }
    let permit = try Gate.decide(
      .init(FileMetadata(), isWithheld: false, pixels: .admitted), for: .research
    ).get()
    row.share(in: "research", permit)
    let sealed = try cipher.commit(of: [row]).rows[0]
    #expect(!sealed.shared.isEmpty)
    #expect(try !cipher.commit(of: [cipher.open(sealed)]).rows[0].shared.isEmpty)
  }
}
