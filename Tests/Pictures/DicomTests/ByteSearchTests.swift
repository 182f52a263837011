import Dicom
import TestScheduling
import Testing

@Suite(.computes) struct ByteSearchTests {
  @Test(arguments: ["M", "MI", "MILLER", "MILLER^ANNA^MARIA^LUISE^THERESIA^JOHANNA"])
  func aNameIsFoundAtEachPlace(name: String) {
    let needle = Array(name.utf8)
    for place in 0...130 {
      var bytes = [UInt8](repeating: 0, count: 130 + needle.count)
      bytes.replaceSubrange(place..<place + needle.count, with: needle)
      #expect(bytes[...].firstOffset(of: needle) == place)
      #expect(bytes[..<(place + needle.count - 1)].firstOffset(of: needle) == nil)
    }
  }

  @Test(arguments: [10, 5000]) func aNameIsFoundBehindSimilarOnes(count: Int) {
    let bytes = Array((String(repeating: "MULLER", count: count) + "MILLER....").utf8)
    #expect(bytes[...].firstOffset(of: Array("MILLER".utf8)) == 6 * count)
    #expect(bytes[...].firstOffset(of: Array("MOLLER".utf8)) == nil)
  }
}
