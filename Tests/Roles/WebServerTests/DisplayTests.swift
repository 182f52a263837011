import Base
import HTTP
import Messages
import SiteMessages
import TestScheduling
import Testing

@testable import WebServer

/// The links of IHE's Invoke Image Display.
@Suite(.calls) struct DisplayTests {
  private let site: WebFixture

  /// Anna has the studies 1 to 3, and a former id. Berta has Anna's id under another issuer.
  init() throws {
    let anna = PatientAlias(issuer: "NORTH", id: "4711", birthDate: "19580714", name: "Albers^Anna")
    let berta = PatientAlias(issuer: "SOUTH", id: "4711", birthDate: "19700101", name: "Bo^Berta")
    var former = anna
    former.id = "A&1"
    let studies: [(number: UInt8, aliases: [PatientAlias], modality: String, accession: String)] = [
      (1, [anna, former], "CT", "A1"), (2, [anna, former], "MR", "TWICE"),
      (3, [anna, former], "CT", "TWICE"), (4, [berta], "CT", "B4"),
    ]
    let entries = studies.map { number, aliases, modality, accession -> FileEntry in
      let dicom = DicomAttributes(
        patientID: "4711", patientName: aliases[0].name, accession: accession,
        studyUid: "2.25.\(number)", seriesUid: "2.26.\(number)", modality: modality,
        studyDate: "202\(number)0304", birthDate: aliases[0].birthDate, studyTime: "120000")
      var entry = FileEntry(
        fileID: FileID(marking: sha256([number])).bytes, site: "main",
        metadata: FileMetadata(width: 8, height: 8, dicom: dicom),
        seriesID: SeriesID(marking: sha256([number])).bytes,
        studyID: StudyID(marking: sha256([number])).bytes,
        patientID: PatientID(marking: sha256(Array(aliases[0].name.utf8))).bytes)
      entry.patient = PatientRecord(aliases: aliases)
      return entry
    }
    site = try WebFixture()
    site.daemons.state.withLock { $0.entries = entries }
  }

  /// Returns the doubt, and the years of each candidate's studies by their last digit.
  private func resolve(_ query: String, _ session: [String: String]) async -> String {
    let answer = await site.ask("GET /api/display?requestType=\(query)", session)
    guard answer.status == 200 else { return "\(answer.status)" }
    let years = (answer.json.objects("candidates") ?? []).map { candidate -> String in
      let dates = (candidate.objects("studies") ?? []).compactMap { $0.string("date") }
      return "[" + String(dates.compactMap { $0.dropFirst(3).first }) + "]"
    }
    return (answer.json.string("doubt") ?? "") + years.sorted().joined()
  }

  @Test func theLinkOnlyLeadsToThePageAndTellsNothing() async throws {
    let link = await site.ask(
      "GET /IHEInvokeImageDisplay?requesttype=PATIENT&patientID=4711^^^//a#b&next=//a&studyUID=")
    #expect(link.status == 303 && link.bytes.isEmpty && link.fields["Set-Cookie"] == nil)
    #expect(
      link.fields["Location"] == "/#display?requestType=PATIENT&patientID=4711%5E%5E%5E%2F%2Fa%23b")
    #expect(link.fields["Referrer-Policy"] == "no-referrer")
    #expect(await resolve("PATIENT&patientID=4711", [:]) == "401")
    #expect(site.calls.withLock { $0.isEmpty })
    await site.stop()
  }

  @Test func aLinkFindsExactlyWhatItNamesOrTheCandidates() async throws {
    let session = try await site.logIn(by: site.link())
    let anna = "PATIENT&patientID=4711^^^north"
    let expected: KeyValuePairs = [
      anna: "[321]", "PATIENT&patientID=A\\T\\1^^^NORTH": "[321]",
      "PATIENT&patientID=4711": "several_patients[321][4]",
      "PATIENT&patientID=4711&patientBirthDate=1970-01-01T00:00:00": "[4]",
      // dcm4chee fills in the whole identifier, as HL7 writes it.
      "PATIENT&patientID=4711^^^NORTH%261.2.3%26ISO^PI": "[321]",
      anna + "&patientName=Cole^Carla": "other_person[321]",
      "PATIENT&patientID=4711^^^WEST": "", "PATIENT&patientID=47*": "",
      anna + "&mostRecentResults=2&viewerType=IHE_BIR": "[32]",
      anna + "&mostRecentResults=1&modalitiesInStudy=mr,US": "[2]",
      anna + "&lowerDateTime=2022-03-04T12:00:00&upperDateTime=2023-03-04T11:59:59": "[2]",
      anna + "&lowerDateTime=2023-03-04T13:00:00Z": "[3]", anna + "&upperDateTime=20000101": "[]",
      "STUDY&studyUID=2.25.1,2.25.3": "[31]", "STUDY&studyUID=2.26.1": "",
      "STUDY&accessionNumber=A1": "[1]", "STUDY&accessionNumber=2.25.1": "",
      "STUDY&accessionNumber=TWICE": "several_studies[32]",
      "STUDY&accessionNumber=TWICE&studyUID=2.25.2": "[2]",
      "STUDY&accessionNumber=A1,B4": "several_patients[1][4]",
      "STUDY&accessionNumber=B4&patientID=4711^^^NORTH": "",
      "STUDY": "400", "STUDY&studyUID=,": "400", "PATIENT": "400", "PATIENT&patientID=^^^N": "400",
      "SERIES&studyUID=1": "400", anna + "&lowerDateTime=yesterday": "400",
    ]
    for (query, result) in expected {
      #expect(await resolve(query, session) == result, "\(query)")
    }
    let partly = await site.ask("GET /api/display?requestType=STUDY&accessionNumber=A1,X", session)
    #expect(partly.json.integer("missing") == 1)
    // The daemon audits each listing under the reader's name.
    #expect(site.calls.withLock { $0.allSatisfy { $0.contains("anna") } })
    await site.stop()
  }
}
