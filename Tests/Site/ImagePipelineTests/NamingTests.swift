import ImagePipeline
import ImageTestSupport
import Messages
import SiteMessages
import TestScheduling
import Testing

/// Which files belong to the same patient, study or series.
@Suite(.computes) struct NamingTests {
  private func lineage(
    _ patient: String = "", born: String = "", study: String = "", series: String = "",
    labels: KeyValuePairs<String, String> = [:], site: String = "main", file: UInt8 = 1
  ) throws -> Lineage {
    let dicom = DicomAttributes(
      patientID: patient, studyUid: study, seriesUid: series, birthDate: born)
    return try SiteNaming(site: site, keys: TestImages.keys(site: site))
      .lineage(of: FileMetadata(fileDigest: [file], labels: .init(labels), dicom: dicom))
  }

  @Test func aPatientIsAnIDAndABirthDateAtOneSite() throws {
    let here = try lineage("7", born: "19500102", study: "1")
    let later = try lineage("7", born: "19500102", study: "2", labels: ["patient": "x"])
    let foreign = try lineage("7", born: "19500102", study: "1", site: "north")
    #expect(Set(foreign.subjects).isDisjoint(with: here.subjects))
    #expect(here.patient == later.patient && here.study != later.study)
    #expect(try lineage("7", born: "19600102").patient != here.patient)
  }

  @Test func theStudyStandsForAPatientWithAPlaceholder() throws {
    let patient = try lineage("ANONYMOUS", study: "1").patient
    #expect(try lineage("", study: "1", file: 2).patient == patient)
    #expect(try lineage("ANONYMOUS", study: "2").patient != patient)
  }

  @Test func studyAndSeriesKeepTheirIDsIfThePatientIsCorrected() throws {
    let wrong = try lineage("7", study: "1", series: "2")
    let right = try lineage("8", study: "1", series: "2", file: 2)
    #expect(wrong.series == right.series && wrong.study == right.study)
  }

  @Test func aReusedSeriesUIDOrStudyLabelJoinsNoUnrelatedFiles() throws {
    #expect(
      try lineage(study: "1", series: "23").series != lineage(study: "12", series: "3").series)
    #expect(try lineage(study: "1", series: "2").series != lineage(study: "9", series: "2").series)
    #expect(try lineage("7", series: "2").series != lineage("8", series: "2").series)
    #expect(
      try lineage("7", labels: ["study": "s"]).study != lineage("8", labels: ["study": "s"]).study)
  }

  @Test func labelsReplaceMissingAttributes() throws {
    #expect(try lineage(labels: ["patient": "7"]).patient == lineage("7", file: 2).patient)
    let first = try lineage(labels: ["study": "s"])
    let second = try lineage(labels: ["study": "s"], file: 2)
    #expect(first.patient == second.patient && first.study == second.study)
    #expect(first.series != second.series)
  }

  @Test func filesWithoutAttributesHaveNothingInCommon() throws {
    #expect(try Set(lineage(file: 1).subjects).isDisjoint(with: lineage(file: 2).subjects))
    #expect(try lineage(labels: ["study": "", "patient": ""]) == lineage())
  }
}
