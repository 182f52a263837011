import Base
import Tables
import TestScheduling
import Testing

/// Reads a table that must have the column "id". Returns its titles and rows.
func cells(of file: [UInt8], _ options: InputTable.Options = .init()) throws(TableError)
  -> [[String]]
{
  let table = try InputTable(file, options, wanted: "no id") { $0.contains("id") }
  return [table.titles] + table.map { row in table.titles.indices.map { row[$0] } }
}

@Suite(.computes) struct InputTableTests {
  private static let clean = [["id", "size,_mm"], ["007", "1,5"], ["8", "Ödem"]]

  @Test(arguments: [
    "id,\"size, mm\"\n007,\"1,5\"\n8,Ödem", "ID;Size, mm\r\n007;1,5\r\n8;Ödem\r\n",
    "id\tsize, mm\r007\t1,5\r8\tÖdem", "id|size, mm\n007|1,5\n8|Ödem\n  \n|\n",
    "sep=:\nid:size, mm\n007:1,5\n8:Ödem", "id , \"size, mm\"\n007, \"1,5\"\n8, Ödem\u{A0}",
    "Knees, 2026;\n;\nid;size, mm\n007;1,5\n;\nid;size, mm\n8;Ödem",
    "id;size, mm\n007;1,5;\n8;Ödem;",
  ])
  func eachUsualFormGivesTheSameCellsInUTF8AndUTF16(text: String) throws {
    let units = [0xFEFF] + text.utf16
    let wide = [units, units.map(\.byteSwapped)].map { $0.withUnsafeBytes { [UInt8]($0) } }
    for file in wide + [Array(text.utf8), Array("\u{FEFF}\(text)".utf8)] {
      #expect(try cells(of: file) == Self.clean)
    }
  }

  @Test func aPairInTheHeadingIsNotTakenForTheTitles() throws {
    let text = "ID,export 17\n\nid,a,b\n1,2,3"
    #expect(try cells(of: Array(text.utf8)) == [["id", "a", "b"], ["1", "2", "3"]])
  }

  @Test func aCodePageIsNamedAndNeverGuessed() throws {
    let file = Array("id,a\r\n1,x\r\n2,".utf8) + [0x8C, 0x64, 0xE8, 0x6D, 0x65]
    let refusal = #expect(throws: TableError.self) { try cells(of: file) }
    #expect(refusal?.line == 3 && refusal?.rule.contains("--encoding") == true)
    #expect(try cells(of: file, .init(encoding: "windows-1252"))[2] == ["2", "Œdème"])
    for name in ["klingon", "utf-8//IGNORE", ""] {
      let unknown = #expect(throws: TableError.self) { try cells(of: file, .init(encoding: name)) }
      #expect(unknown?.rule.contains("is unknown") == true)
    }
  }

  @Test(arguments: [
    ("id,a,b\n1,x,y\n2,tear, medial,", "has 4 cells"), ("id,a,b\n1,x,y\n2,y", "cut off"),
    ("id,a,b\n1,x,y\nA12", "cut off"), ("id,a,b\n1,x,y\n2;1,5;y\n", "has 2 cells"),
    ("id,a,b\n1,x,y\n2,tear\nmedial,y\n", "line break"),
    ("id,a,b\n1,x,y\n2;x;y", "has 1 cell,"), ("id,a\n1,x\n2,\"y", "quotation mark"),
  ])
  func aRowWhoseCellsMayHaveMovedIsRefused(text: String, cause: String) {
    let refusal = #expect(throws: TableError.self) { try cells(of: Array(text.utf8)) }
    #expect(refusal?.line == 3 && refusal?.rule.contains(cause) == true)
  }

  @Test func aRowMayLackItsEmptyLastCells() throws {
    let rows = try cells(of: Array("id;a;b\n1;1,5\n2;y\n3\n4;x".utf8)).dropFirst()
    #expect(Array(rows) == [["1", "1,5", ""], ["2", "y", ""], ["3", "", ""], ["4", "x", ""]])
  }

  @Test func randomCellsSurviveWritingAndReading() throws {
    var random = SplitMix64(seed: 102)
    let pieces = ["a", "ü", ",", ";", "|", "\t", "\"", "'", "=", "-", "\n", " ", "1", "胶"]
    for _ in 0..<300 {
      let rows = (0..<3).map { number in
        ["\(number)"]
          + (0..<2).map { _ in (0..<4).map { _ in pieces.randomElement(using: &random)! }.joined() }
      }
      let file = ([["id", "a", "b"]] + rows).flatMap(CSVWriter.line)
      #expect(try InputTable(file, wanted: "") { $0.contains("id") }.map(\.fields) == rows)
    }
  }

  @Test func equalValuesHaveSeveralSpellings() {
    #expect(CellWords.spellings(of: "TRUE").contains("ja"))
    #expect(CellWords.spellings(of: "4") == ["4", "4.0", "4,0"])
    #expect(CellWords.spellings(of: "1,5") == ["1.5", "1,5"])
    for value in ["1,000", "f", "", "1.2.3"] { #expect(CellWords.spellings(of: value) == [value]) }
  }
}
