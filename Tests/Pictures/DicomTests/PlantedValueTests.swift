import Base
import TestScheduling
import Testing

@testable import Dicom

/// Plants a name, an id or a date into attributes that the allow-list knows.
@Suite(.computes) struct PlantedValueTests {
  private struct Generator: RandomNumberGenerator {
    let seed: Int
    var count = 0

    mutating func next() -> UInt64 {
      count += 1
      return sha256(Array("\(seed) \(count)".utf8)).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }
  }

  private static let listed: [DicomTag] = AllowList.table.split(separator: "\n").flatMap { line in
    let words = line.split(separator: " ")
    let vr = ValueRepresentation(ArraySlice(words[1].utf8)) ?? .un
    return words[2...].map { DicomTag(number: UInt32($0, radix: 16) ?? 0, vr) }
  }
  /// Without these the file would be of another patient or no picture.
  private static let fixed: Set<DicomTag> = [
    .patientID, .patientName, .birthDate, .studyDate, .classUID, .rows, .columns, .bitsAllocated,
    .samplesPerPixel, .numberOfFrames,
  ]
  private static let texts = listed.filter { $0.vr.isText && !fixed.contains($0) }
  private static let favourites: [DicomTag] = [
    .seriesDescription, .imageType, .seriesNumber, .instanceNumber, .manufacturer, .codeValue,
    .codeMeaning, DicomTag(0x0018, 0x0022, .cs), DicomTag(0x0018, 0x1210, .sh),
    DicomTag(0x0019, 0x100C, .is), DicomTag(0x0019, 0x100D, .cs), DicomTag(0x0020, 0x4000, .lt),
  ]
  private static let months = "JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC".split(
    separator: " ")

  private static func spellings(of date: String) -> [String] {
    let year = String(date.prefix(4))
    let short = String(year.suffix(2))
    let month = String(date.dropFirst(4).prefix(2))
    let day = String(date.suffix(2))
    let named = String(months[(Int(month) ?? 1) - 1])
    let orders = [
      [year, month, day], [short, month, day], [day, month, year], [day, month, short],
      [month, day, year], [month, day, short], [day, named, year], [named, day, short],
    ]
    return orders.flatMap { parts in ["", "-", ".", "/", "_", " "].map(parts.joined) }
  }

  @Test(arguments: 0..<8) func nothingPlantedSurvivesAndTheOriginalReturns(seed: Int) throws {
    var random = Generator(seed: seed)
    var shared = 0
    for _ in 0..<150 {
      func any<Value>(_ values: [Value]) -> Value {
        values[Int(random.next() % UInt64(values.count))]
      }
      func day(_ range: Range<Int>) -> String {
        CalendarDay(number: range.lowerBound + Int(random.next() % UInt64(range.count))).text
      }
      let family = any(["VANTERPOOL", "Okonkwo", "Größmeier", "Кузнецова", "長谷川", "Liver"])
      let id = any(["", "KX"]) + String(4_000_000 + random.next() % 5_000_000)
      let dates = [day(16000..<20000), day(-9000 ..< -100), day(14000..<16000)]
      let secret = any([family, "Quistgaard", id] + dates.map { any(Self.spellings(of: $0)) })
      let text = any(["", "", "T1 ", "MPR_"]) + secret + any(["", "", " 2", "\\M"])
      let tag = any([any(Self.texts), any(Self.favourites)])
      // Another attribute's number cannot be told from the date of another study.
      let isStated = !Self.spellings(of: dates[2]).contains(secret)
      // A standard's term that is also the patient's name says nothing.
      if family == "Liver", tag.vr == .cs { continue }
      let isNested = any([false, true])
      let file = slice(any(syntaxes.filter { $0 != TransferSyntax.explicitBigEndian })) { set in
        set.set(.characterSet, "ISO_IR 192")
        set.set(.patientName, "\(family)^Ida")
        set.set(.patientID, id)
        set.set(.studyDate, dates[0])
        set.set(.birthDate, dates[1])
        if !isStated, [.is, .ds, .ui, .sh].contains(tag.vr) {
          set.set(DicomTag(0x0040, 0x0244, .da), dates[2])
        }
        var item = isNested ? DataSet() : set
        item.set(DicomTag(0x0019, 0x0010, .lo), "SIEMENS MR HEADER")
        item.set(.codingScheme, "DCM")
        item.set(tag, text)
        if isNested { set.set(sourceImages, items: [item]) } else { set = item }
      }
      let lenient = Pseudonymiser(secret: [1], allowing: Set(BurnedInRisk.allCases))
      guard let result = try? lenient.pseudonymise(file) else { continue }
      shared += 1
      #expect(Remainder.apply(result.remainder, to: result.file) == file)
      #expect(result.file[...].firstOffset(of: Array(secret.utf8)) == nil, "'\(text)' in \(tag)")
    }
    #expect(shared > 100)
  }
}
