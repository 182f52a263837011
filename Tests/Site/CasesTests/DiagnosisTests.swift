import Cases
import Messages
import SiteMessages
import TestScheduling
import Testing

@Suite(.computes) struct DiagnosisTests {
  @Test(arguments: [
    "ganglion", "meniscal tear", "no finding", "No Finding", "pleural_effusion", "notumor",
    "VeryMildDemented", "glioblastoma, IDH-wildtype, WHO grade 4", "oligodendroglioma grade 2-3",
    "complex tear of the posterior horn of the left medial meniscus without displaced flap",
    "disc herniation L4/5", "hepatosplenomegaly", "adenocarcinoma pT2N0M0", "BI-RADS 4a",
    "Baker's cyst", "non-Hodgkin lymphoma", "nodule 2.5 cm", "Innenmeniskusriss links",
    "kein Pneumothorax", "Bandscheibenvorfall", "fracture du poignet gauche", "neumonía",
    "перелом правого бедра", "肺癌", "右膝半月板撕裂", "폐렴", "C71.1", "c71.1", "M17.11", "C50",
    "S83.241A", "M23.2 + M17.1", "G01*", "9440/3", "2A00.0", "22298006", "RID3874", "HP:0002090",
    "ICD-10-GM", "I10", "SCT", "follow-up",
  ]) func knownCodesAndWordsLeave(value: String) { #expect(Diagnosis.isKnown(value)) }

  @Test(arguments: [
    "", " ", "Mustermann", "tear of Mrs Quist", "Baker", "Smith", "Walker left", "Paloma", "Иванов",
    "Раков", "王伟", "山田太郎", "M23.2_20260317", "M23.2 20260317", "glioma 2026-03-17",
    "glioma 17.03.", "glioma 17.3", "tear 3/17", "tear 17 03 26", "glioma 2026", "tear 17 March",
    "tear 17.III.26", "glioma 260317", "20260317", "22298007", "KX731004", "cyst 731 004 12",
    "A12.JOHN", "Q U I S T", "tear\u{1B}", "cyst ２０２６", "ICD:Quist",
  ]) func namesDatesAndIDsWaitForAnApproval(value: String) {
    #expect(!Diagnosis.isKnown(value))
  }

  @Test func anApprovalCoversOtherCasesAndSpaces() {
    #expect(Diagnosis.normalForm(" Morbus  OSLER\n") == Diagnosis.normalForm("morbus osler"))
  }

  @Test(arguments: [
    "M23.2_20260317", "tear 17.3.", "since 17 March", "3/17", "* 14.07.58", "260317",
  ])
  func aTrueDateNamesThePatient(text: String) {
    var file = FileMetadata()
    file.dicom = DicomAttributes()
    #expect(!file.namesPatient(text))
    file.dicom?.studyDate = "20260317"
    file.dicom?.birthDate = "19580714"
    #expect(file.namesPatient(text) && !file.namesPatient("M17.3"))
  }

  @Test func theSummaryPictureShowsOnlyKnownDiagnoses() {
    var file = FileMetadata()
    file.labels = ["Mustermann", "meniscal tear"].map { Label(key: Label.diagnosis, value: $0) }
    #expect(file.summaryLabels(adding: []).map(\.value) == ["meniscal tear"])
  }
}
