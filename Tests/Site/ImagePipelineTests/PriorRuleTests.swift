import Cases
import Dicom
import Messages
import SiteMessages
import SiteRules
import TestScheduling
import Testing

@Suite(.computes) struct PriorRuleTests {
  private func id(_ first: UInt8, _ number: UInt8) -> [UInt8] {
    [first] + Array(repeating: number, count: 15)
  }

  /// An axial series of the study with this number, which is also its day in March.
  private func series(
    _ number: UInt8, study: UInt8, _ description: String = "", of part: String = "CHEST",
    _ modality: String = "CT", tags: [DicomTag: String] = [:],
    change: (inout FileEntry) -> Void = { _ in }
  ) -> ComparedSeries {
    let dicom = DicomAttributes(
      patientID: "4711", patientName: "Roth^Ute", modality: modality, bodyPart: part,
      studyDate: "\(20_260_300 + Int(study))", seriesDescription: description,
      plane: ["CT", "MR", "PT"].contains(modality) ? "axial" : "")
    var file = FileEntry(site: "main", metadata: FileMetadata(width: 512, dicom: dicom))
    file.seriesID = id(0xE0, number)
    file.studyID = id(0xD0, study)
    file.patientID = id(0xC0, 1)
    file.patient = PatientRecord()
    var set = DataSet([.modality: modality])
    for (tag, text) in tags { set.set(tag, text) }
    file.attributes = DerivedAttributes(reading: set).attributes
    change(&file)
    return ComparedSeries(SeriesEntry(central: file, files: 40, slices: 40))
  }

  private func choice(
    _ current: ComparedSeries, _ others: [ComparedSeries], areAlike: Bool = false
  ) async -> PriorChoice {
    await PriorRule.choose(for: current, among: others + [current], at: "main") { _ in areAlike }
  }

  private func chosen(_ current: ComparedSeries, _ others: ComparedSeries...) async -> [UInt8] {
    await choice(current, others).priors.map { $0.seriesID[1] }
  }

  @Test func theLatestThreeEarlierStudiesGiveOneSeriesEach() async {
    let others = [1, 2, 3, 4, 9].map { series($0, study: $0) } + [series(7, study: 4, "thick")]
    let found = await choice(series(5, study: 5), others + [series(6, study: 5)])
    #expect(found.priors.map { $0.seriesID[1] } == [4, 3, 2])
    #expect(found.priors[0].date == "2026-03-04" && found.obstacle == .unspecified)
  }

  @Test func onOneDayBothStudiesMustStateTheirTime() async {
    func at(_ number: UInt8, _ time: String) -> ComparedSeries {
      series(number, study: number) {
        $0.metadata?.dicom?.studyDate = "20260301"
        $0.metadata?.dicom?.studyTime = time
      }
    }
    #expect(await chosen(at(1, "101500.25"), at(2, "0930"), at(3, ""), at(4, "11")) == [2])
    #expect(await chosen(at(1, ""), at(2, "0930")) == [])
  }

  @Test(arguments: [
    ("CT", "CHEST", "", "CT", "", "Thorax nativ", true),
    ("CT", "ABDOMEN", "", "CT", "CHESTABDPELVIS", "", true),
    ("CT", "ABDOMEN", "", "CT", "CHEST", "", false),
    ("CT", "HEAD", "", "CT", "", "femoral head", false),
    ("CT", "CHEST", "", "MR", "CHEST", "", false),
    ("DX", "CHEST", "PA", "CR", "THORAX", "ap im Liegen", true),
    ("DX", "CHEST", "PA", "DX", "CHEST", "lat", false),
    ("DX", "KNEE", "left ap", "DX", "KNIE", "Knie li ap", true),
    ("DX", "KNEE", "left ap", "DX", "KNEE", "right ap", false),
    ("DX", "KNEE", "AP WB", "DX", "CHEST", "AP", false),
    ("DX", "KNEE", "left AP WB", "DX", "KNEE", "right AP WB", false),
    ("DX", "CALCANEUS", "left", "DX", "CALCANEUS", "right", false),
    ("CT", "", "CT WB 5.0", "CT", "CHEST", "", true),
    ("DX", "", "GENOU FACE", "DX", "", "THORAX FACE", false),
    ("DX", "EXTREMITY", "Handgelenk li Stellungskontrolle", "DX", "CHEST", "", false),
    ("CT", "HEAD", "Bestrahlungsplanung 3.0", "CT", "HEAD", "", true),
    ("CT", "CHEST", "Bauchlage", "CT", "ABDOMEN", "", false),
    ("MG", "", "L MLO", "MG", "BREAST", "L CC", false),
    ("MR", "BRAIN", "t2_tse_tra", "MR", "HEAD", "AX FSE T-2", true),
    ("MR", "BRAIN", "t2_tse_tra", "MR", "BRAIN", "t2_tse_dark-fluid_tra", false),
    ("MR", "BRAIN", "ep2d_diff", "MR", "BRAIN", "ep2d_diff_ADC", false),
    ("MR", "SPINE", "T2 L-SPINE", "MR", "SPINE", "T2 cervical spine", false),
    ("PT", "WHOLEBODY", "FDG", "PT", "WHOLEBODY", "PSMA-11", false),
    ("PT", "WHOLEBODY", "PET AC", "PT", "WHOLEBODY", "PET NAC", false),
  ])
  func modalityRegionSideViewAndSequenceMustAgree(
    _ row: (String, String, String, String, String, String, Bool)
  ) async {
    let current = series(2, study: 2, row.2, of: row.1, row.0)
    let found = await choice(
      current, [series(1, study: 1, row.5, of: row.4, row.3)], areAlike: true)
    #expect(found.obstacle == (row.6 ? .unspecified : .nothingFits))
  }

  @Test func anotherPlaneOrALocalizerIsNoPrior() async {
    let coronal = series(1, study: 1) { $0.metadata?.dicom?.plane = "coronal" }
    let scout = ComparedSeries(SeriesEntry(central: series(2, study: 2).file, files: 1))
    #expect(await chosen(series(3, study: 3), coronal, scout) == [])
    #expect(await choice(scout, [series(1, study: 1)]).obstacle == .noScan)
  }

  @Test func theSameContrastComesFirstAndAnotherIsNamed() async {
    let agent = [DicomTag(0x0018, 0x0010, .lo): "Ultravist 370"]
    let found = await choice(
      series(9, study: 9, tags: agent),
      [
        series(1, study: 1, "native", tags: agent), series(2, study: 1, "CT w/ contrast"),
        series(3, study: 3, "W/O CONTRAST"),
      ])
    #expect(found.priors.map { $0.seriesID[1] } == [2, 3])
    #expect(found.priors.map(\.differences) == [[], ["without contrast"]])
  }

  @Test(arguments: ["Non-contrast", "ohne Kontrastmittel", "ohne i.v. KM", "no IV contrast"])
  func aDeniedAgentMeansNoContrast(_ description: String) async {
    let found = await choice(
      series(2, study: 2, "with contrast"), [series(1, study: 1, description)])
    #expect(found.priors.map(\.differences) == [["without contrast"]])
  }

  @Test func anOperationSaysNothingAboutContrast() async {
    let native = series(2, study: 2, "post-op") {
      $0.metadata?.dicom?.studyDescription = "CT status post resection"
    }
    let agent = [DicomTag(0x0018, 0x0010, .lo): "Iomeprol"]
    let found = await choice(native, [series(1, study: 1, "Thorax pre-op", tags: agent)])
    #expect(found.priors.map(\.differences) == [["with contrast"]])
  }

  @Test func aPETWithoutTheCorrectionIsNoPriorOfOneWithIt() async {
    func pet(_ number: UInt8, _ corrections: String) -> ComparedSeries {
      series(
        number, study: number, "PET", of: "CHEST", "PT",
        tags: [DicomTag(0x0028, 0x0051, .cs): corrections])
    }
    #expect(await chosen(pet(3, "DECY\\ATTN"), pet(1, "ATTN"), pet(2, "DECY\\NORM")) == [1])
  }

  @Test func theFrameOfReferenceCountsBeforeTheStudy() {
    let tag = DicomTag(0x0020, 0x0052, .ui)
    let one = series(1, study: 1, tags: [tag: "1.2"])
    #expect(one.sharesFrame(with: series(2, study: 2, tags: [tag: "1.2"])))
    #expect(!one.sharesFrame(with: series(2, study: 1, tags: [tag: "1.3"])))
    #expect(one.sharesFrame(with: series(2, study: 1)))
    #expect(!one.sharesFrame(with: series(2, study: 2)))
  }

  @Test func aKeptMeasurementIsNoMarkedFinding() {
    let box = PictureRegion(x: 1, y: 1, width: 8, height: 8)
    #expect(Label(key: "finding", value: "nodule", box: box).isBox(on: FileMetadata()))
    #expect(!Label(key: Label.measurement, value: "nodule", box: box).isBox(on: FileMetadata()))
  }

  @Test func attributesTellSeriesWithOneDescriptionApart() async {
    let kernel = DicomTag(0x0018, 0x1210, .sh)
    let sharp = series(9, study: 9, "5mm", tags: [kernel: "B70f"])
    let earlier = ["STANDARD", "LUNG"].enumerated().map {
      series(UInt8($0), study: 1, "5mm", tags: [kernel: $1])
    }
    #expect(await chosen(sharp, earlier[0], earlier[1]) == [1])
    func timed(_ number: UInt8, _ repetition: String, _ echo: String) -> ComparedSeries {
      let times = [DicomTag(0x0018, 0x0080, .ds): repetition, DicomTag(0x0018, 0x0081, .ds): echo]
      return series(number, study: number, "ax", of: "HEAD", "MR", tags: times)
    }
    #expect(
      await chosen(timed(9, "4000", "90"), timed(1, "5000", "102"), timed(2, "500", "9")) == [1])
  }

  @Test func withoutARegionOnlyThePicturesCanShowThatASeriesFits() async {
    let others = [series(1, study: 1, of: "")]
    #expect(await choice(series(2, study: 2), others).obstacle == .nothingFits)
    let found = await choice(series(2, study: 2), others, areAlike: true)
    #expect(found.priors.map(\.differences) == [["region judged by the pictures"]])
  }

  @Test func oneDescriptionDoesNotOutweighTwoBodyParts() async {
    let knee = series(1, study: 1, "brain protocol", of: "KNEE")
    #expect(await chosen(series(2, study: 2, "brain protocol", of: "HEAD"), knee) == [])
  }

  @Test func aNamesakeOrACandidateForAMergeGivesNoPrior() async {
    let other = id(0xC0, 2)
    let current = series(2, study: 2) {
      $0.patient?.doubts = [PatientDoubt(reason: .sameName, otherPatient: other)]
    }
    let found = await choice(
      current,
      [series(1, study: 1) { $0.patientID = other }, series(3, study: 1) { $0.site = "b" }])
    #expect(found == PriorChoice(obstacle: .firstStudy, hasOpenDoubt: true))
  }

  @Test func aStudyInDoubtNeitherHasNorIsAPrior() async {
    let doubted = series(2, study: 2) { $0.doubts = [StudyDoubt(reason: .refiled)] }
    #expect(await chosen(series(3, study: 3), series(1, study: 1), doubted) == [1])
    #expect(await choice(doubted, [series(1, study: 1)]).obstacle == .undecided)
  }

  @Test func aStudyThatIsProposedForASplitNeitherHasNorIsAPrior() async {
    let split = PatientDoubt(reason: .mixed, studyIDs: [id(0xD0, 2)])
    let all = [1, 2, 3].map { series($0, study: $0) { $0.patient?.doubts = [split] } }
    #expect(await chosen(all[2], all[0], all[1]) == [1])
    #expect(await choice(all[1], [all[0]]).obstacle == .undecided)
  }

  @Test func withoutARowOfThePatientTheFilesMustNameOnePerson() async {
    func stating(_ number: UInt8, _ name: String, id: String = "4711") -> ComparedSeries {
      series(number, study: number) {
        $0.patient = nil
        $0.metadata?.dicom?.patientName = name
        $0.metadata?.dicom?.patientID = id
      }
    }
    #expect(
      await chosen(stating(3, "Roth^Ute"), stating(1, "ROTH^U"), stating(2, "Lang^Eva")) == [1])
    #expect(await chosen(stating(2, "", id: "TRAUMA"), stating(1, "", id: "TRAUMA")) == [])
  }
}
