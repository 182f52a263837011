import Base
import TestScheduling
import Testing

@Suite(.computes) struct CSVTests {
  @Test func cellsSurviveWritingAndReading() throws {
    let cells = ["=1+1", "'=1", "'a", "-1", "'-1", "-1+A1", "@a", "a\"b,", "a;b\tc\nd", "", "胶质瘤"]
    #expect(try CSVReader(CSVWriter.line(cells)).map(\.fields) == [cells])
    #expect(CSVWriter.line(["=1", "-1.5e3", "-1+1"]) == Array("'=1,-1.5e3,'-1+1\r\n".utf8))
  }

  @Test(arguments: [[0x92], [0x61, 0], [0x1B, 0x24, 0x42]] as [[UInt8]])
  func anUnknownCharacterSetIsRefusedWithItsLine(cell: [UInt8]) {
    let error = #expect(throws: TableError.self) { try CSVReader(Array("a\r\nb\r".utf8) + cell) }
    #expect(error?.line == 3)
  }
}
