import Dicom
import SiteMessages
import TestScheduling
import Testing

@testable import Cases

/// The announcements in HL7 messages.
@Suite(.computes) struct HL7AnnouncementTests {
  private func announcements(_ trigger: String, _ segments: [String]) -> [PatientAnnouncement] {
    let header = "MSH|^~\\&|HIS|NORTH|ARCHIVE|SOUTH|20231114221320+0000||ADT^\(trigger)|1|P|2.5"
    let message = HL7Message(Array(([header] + segments).joined(separator: "\r").utf8))
    guard case .changes(let changes) = message.content else { return [] }
    return changes.map { PatientAnnouncement($0, digest: message.digest) }
  }

  @Test func anUpdateHasItsValuesDeletionsAndTime() throws {
    let all = announcements("A08", ["PID|1||100^^^OWN||Albers^Anna||19580714|\"\""])
    let update = try #require(all.first)
    #expect(update.kind == .update && update.numbers == [PatientNumber(id: "100", issuer: "OWN")])
    #expect(update.name == "Albers^Anna" && update.birthDate == "19580714")
    #expect(update.deletesSex && !update.deletesName && !update.deletesBirthDate)
    #expect(update.happenedAtMilliseconds == 1_700_000_000_000)
  }

  @Test func eachMergeOfAMessageHasItsOwnDigest() {
    let survivor = "PID|1||100||Albers^Anna"
    let merges = announcements("A40", [survivor, "MRG|101", survivor, "MRG|102"])
    #expect(merges.map { $0.formerNumbers.map(\.id) } == [["101"], ["102"]])
    #expect(merges.allSatisfy { $0.kind == .merge } && Set(merges.map(\.digest)).count == 2)
  }
}
