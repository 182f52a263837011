import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct IrregularValueTests {
  @Test(arguments: [
    ("042Y", "042Y"), ("42Y", "042Y"), ("42", "042Y"), ("042y", "042Y"), ("42 Y", "042Y"),
    ("0042Y", "042Y"), ("42.5 years", "042Y"), ("6M", "006M"), ("3 wks", "003W"), ("10d", "010D"),
    ("000Y", "000Y"), ("0", ""), ("999", ""), ("40-49", ""), ("-4Y", ""), ("4Q", ""), ("1000D", ""),
  ])
  func anAgeIsReadInAnySpellingThatHasOneMeaning(written: String, age: String) {
    let set = DataSet([.age: written])
    #expect(PatientAge.of(set) ?? "" == age)
    #expect(PatientAge.respelt(in: set) == (age.isEmpty || age == written ? nil : age))
  }

  @Test(arguments: [("42M", "042M"), ("42", "003Y"), ("", "003Y")])
  func theDatesOverrideOnlyAnAgeWithoutAUnit(written: String, age: String) {
    let set = DataSet([.age: written, .birthDate: "20220901", .studyDate: "20260301"])
    #expect(PatientAge.of(set) == age)
  }

  @Test func aUIDIsRefusedOnlyIfNoRequestCouldNameIt() {
    var summary = DicomSummary()
    for uid in ["", "1.02", "1..2.", "1.2.7fa3_x-y", String(repeating: "1", count: 256)] {
      summary.seriesUID = uid
      #expect(summary.uidRefusal == nil)
    }
    for uid in ["..", "1/2", "1\\2", "1,2", "1*", "1?", "1\n2", String(repeating: "1", count: 257)]
    {
      summary.seriesUID = uid
      #expect(summary.uidRefusal?.hasPrefix("Series Instance UID '\(uid.prefix(1))") == true)
    }
  }

  @Test func aValidUIDHasOnlyGroupsOfDigits() {
    let longest = "1." + String(repeating: "2", count: 62)
    for uid in ["1", "1.02.3", longest] { #expect(DicomUID.isValid(uid)) }
    for uid in ["", ".", ".1", "1.", "1..2", "1.a", "1.2 ", longest + "2"] {
      #expect(!DicomUID.isValid(uid))
    }
  }

  @Test func aWordMeansAUIDIfItBeginsLikeOne() {
    #expect(DicomUID.isMeant(by: "1.2.840.7fa3"))
    for word in ["1.2", "a.b.c", "1.2.3 cyst", "1.2.3/a"] { #expect(!DicomUID.isMeant(by: word)) }
  }
}
