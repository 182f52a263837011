import Dicom
import Messages
import OwnerTestSupport
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// No correction joins two people who have one birth date and similar names.
@Suite(.calls, .teardown) struct TwinTests {
  private let fixture: OwnerFixture

  private static let names = [
    ["Nguyen^Van^An", "Nguyen^Van^Binh"], ["Roth^Maria", "Roth^Maria^Paula"],
    ["Roth^Maria Luisa", "Roth^Luisa Maria"], ["Lind^A", "Lind^Anna"],
    ["Cole^John^^^I", "Cole^John^^^II"], ["Wang^Wei=王^伟", "Wang^Wei=王^薇"],
    ["Tran^Hùng", "Tran^Hưng"], ["Levi^Michael", "Levi^Michal"],
  ]

  init() throws { fixture = try OwnerFixture() }

  private func person(_ name: String, id: String = "1") -> Person {
    [.characterSet: "ISO_IR 192", .patientID: id, .patientName: name, .birthDate: "20200317"]
  }

  @Test(arguments: names, [true, false])
  func onlyTheMisfiledStudyMoves(names: [String], isKnown: Bool) async throws {
    let second = person(names[1], id: "2")
    let own = try await fixture.study(1, of: person(names[0]))
    let misfiled = try await fixture.study(2, of: person(names[0]))
    if isKnown { try await fixture.study(3, of: second) }
    try await fixture.study(2, of: second)
    let other = try await fixture.study(4, of: second)
    #expect(own.patientID != other.patientID)
    #expect(try await fixture.parents(of: [own, misfiled]) == [own.patientID, other.patientID])
    if try await !fixture.doubtful().isEmpty {
      try await fixture.decide(.confirm, [own.patientID, other.patientID])
    }
    #expect(try await fixture.erasedIDs(.patient("1")) == [own.patientID])
    #expect(try await fixture.erasedIDs(.patient("2")) == [other.patientID])
  }

  @Test func filesThatLackTheMiddleNameDoNotConnectTwins() async throws {
    let luisa = try await fixture.study(1, of: person("Roth^Maria^Luisa"))
    let paula = try await fixture.study(2, of: person("Roth^Maria^Paula", id: "2"))
    let misfiled = try await fixture.study(3, of: person("Roth^Maria"))
    try await fixture.study(3, of: person("Roth^Maria", id: "2"))
    #expect(
      try await fixture.parents(of: [luisa, misfiled]) == [luisa.patientID, paula.patientID])
  }

  @Test(arguments: ["Lind^Mia", "Lind^Lena^Marie"], [true, false])
  func twinsUnderOneIDStayApart(name: String, isKnown: Bool) async throws {
    try await fixture.study(1, of: person("Lind^Lena"))
    let lena = try await fixture.study(2, of: person("Lind^Lena^Sophie"))
    try await fixture.study(3, of: person("Lind^Lena^Sophie"))
    if isKnown { try await fixture.study(4, of: person(name)) }
    let corrected = try await fixture.study(3, of: person(name))
    #expect(try await fixture.parents(of: [lena]) == [lena.patientID])
    #expect(corrected.patientID != lena.patientID)
    #expect(await fixture.isErasureRefused(.patient("1")))
  }

  @Test func theirPlaceholderDoesNotConnectNewbornTwins() async throws {
    for number in 1...3 { try await fixture.study(number, of: person("Lind^Baby")) }
    let lena = try await fixture.study(1, of: person("Lind^Lena"))
    #expect(try await fixture.doubtful() == [])
    #expect(try await fixture.study(2, of: person("Lind^Mia")).patientID != lena.patientID)
  }

  @Test(arguments: [("Lind^Lena", "1"), ("Lind^M", "2")], [true, false])
  func anOnlyStudyLeavesItsFormerAliasBehind(former: (String, String), isKnown: Bool) async throws {
    let first = person(former.0, id: former.1)
    try await fixture.study(1, of: first)
    if isKnown { try await fixture.study(2, of: person("Lind^Mia")) }
    let mia = try await fixture.study(1, of: person("Lind^Mia"))
    #expect(try await fixture.doubtful() == [])
    #expect(try await fixture.study(3, of: first).patientID != mia.patientID)
  }

  @Test(arguments: [("Lind^Lena", "1"), ("Lind^M", "2")])
  func anOnlyStudyGivesItsTwinNeitherItsFormerIDNorLabels(name: String, id: String) async throws {
    let lena = try await fixture.study(1, of: person(name, id: id))
    try await fixture.label(.id(lena.patientID), ["allergy": "iodine"])
    let mia = try await fixture.study(2, of: person("Lind^Mia"))
    try await fixture.withhold(id: lena.patientID)
    #expect(try await fixture.study(1, of: person("Lind^Mia")).patientID == mia.patientID)
    let erased = try? await fixture.erasedIDs(.id(lena.patientID))
    #expect(erased?.contains(mia.patientID) != true)
    #expect(try await fixture.patient(mia.patientID).record?.formerIDs == [])
    #expect(try await fixture.labels() == ["", ""])
    #expect(try await fixture.areWithheld([lena, mia]) == [true, true])
  }

  @Test func aGivenNameThatIsCorrectedInAllStudiesLeavesOnePatient() async throws {
    let her = try await fixture.study(1, of: person("Lind^Ana"))
    let second = try await fixture.study(2, of: person("Lind^Ana"))
    try await fixture.label(.id(her.patientID), ["allergy": "iodine"])
    try await fixture.study(1, of: person("Lind^Anna"))
    let id = try await fixture.study(2, of: person("Lind^Anna")).patientID
    #expect(try await fixture.parents(of: [her, second]) == [id, id])
    #expect(try await fixture.labels() == ["allergy=iodine", "allergy=iodine"])
    #expect(try await fixture.doubtful() == [])
  }

  @Test func aNewIDIsFollowedInSpiteOfCaseAndUmlauts() async throws {
    let her = try await fixture.study(1, of: person("Müller^Anna"))
    try await fixture.study(2, of: person("Müller^Anna"))
    let corrected = try await fixture.study(2, of: person("MUELLER^ANNA^^^", id: "2"))
    #expect(corrected.patientID == her.patientID)
  }
}
