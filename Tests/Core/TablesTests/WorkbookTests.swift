import Base
import CArchive
import Tables
import TestScheduling
import Testing

@Suite(.computes) struct WorkbookTests {
  private static let titles = "<row>\(text("ID"))\(text("Value"))</row>"

  private static func text(_ text: String) -> String {
    "<c t='inlineStr'><is><t>\(text)</t></is></c>"
  }

  /// Returns a workbook with these rows in each sheet. A sheet whose name begins with a dot is
  /// hidden. The style 6 has `format`, in which "=14" stands for a built-in one.
  private func workbook(
    _ sheets: KeyValuePairs<String, String>, after: String = "", properties: String = "",
    format: String = "0"
  ) -> [UInt8] {
    let ids = sheets.indices
    let list = ids.map { index in
      let state = sheets[index].key.hasPrefix(".") ? "hidden" : "visible"
      return "<sheet name='\(sheets[index].key)' state='\(state)' r:id='r\(index)'/>"
    }
    let links = ids.map { "<Relationship Id='r\($0)' Type='a/worksheet' Target='/xl/\($0).xml'/>" }
    var parts = [
      "xl/workbook.xml": "<workbook>\(properties)<sheets>\(list.joined())</sheets></workbook>",
      "xl/_rels/workbook.xml.rels": """
      <Relationships>\(links.joined())<Relationship Id='s' Type='a/styles' Target='styles.xml'/>
      <Relationship Id='t' Type='a/sharedStrings' Target='texts.xml'/></Relationships>
      """,
      "xl/texts.xml": """
      <x:sst><x:si><x:r><x:t>meniscal </x:t></x:r><x:r><x:t>tear</x:t></x:r>
      <x:rPh><x:t>guide</x:t></x:rPh></x:si><x:si><x:t>a_x000D_
      b_x005F_x0041_</x:t></x:si></x:sst>
      """,
      "xl/styles.xml": """
      <styleSheet><numFmts><numFmt numFmtId='164' formatCode='000000'/>
      <numFmt numFmtId='165' formatCode='[$-407]dd\\.mm\\.yy;@'/>
      <numFmt numFmtId='166' formatCode='0.0 "days"'/>
      <numFmt numFmtId='167' formatCode='\(format.replacing("<", with: "&lt;"))'/></numFmts>
      <cellStyleXfs><xf numFmtId='14'/></cellStyleXfs><cellXfs><xf numFmtId='0'/>
      <xf numFmtId='14'/><xf numFmtId='164'/><xf numFmtId='165'/><xf numFmtId='166'/>
      <xf numFmtId='9'/><xf numFmtId='\(format.hasPrefix("=") ? format.dropFirst() : "167")'/>
      </cellXfs></styleSheet>
      """,
    ]
    for index in ids {
      parts["xl/\(index).xml"] =
        "<worksheet><sheetData>\(sheets[index].value)</sheetData>\(after)</worksheet>"
    }
    return zip(parts)
  }

  private func zip(_ parts: [String: String]) -> [UInt8] {
    var file = [UInt8](repeating: 0, count: 1 << 16)
    var used = 0
    file.withUnsafeMutableBytes { buffer in
      withUnsafeMutablePointer(to: &used) { used in
        let archive = archive_write_new()
        archive_write_set_format_zip(archive)
        archive_write_set_bytes_in_last_block(archive, 1)
        archive_write_open_memory(archive, buffer.baseAddress, buffer.count, used)
        for (path, text) in parts.sorted(by: <) {
          let entry = archive_entry_new()
          archive_entry_set_pathname(entry, path)
          archive_entry_set_mode(entry, 0o100644)
          archive_write_header(archive, entry)
          archive_write_data(archive, text, text.utf8.count)
          archive_entry_free(entry)
        }
        archive_write_free(archive)
      }
    }
    return Array(file.prefix(used))
  }

  private func refusal(of file: [UInt8], _ options: InputTable.Options = .init()) -> String {
    #expect(throws: TableError.self) { try cells(of: file, options) }?.rule ?? ""
  }

  @Test(arguments: [
    ("<c t='s'><v>0</v></c>", "meniscal tear"), ("<c t='s'><v>1</v></c>", "a\nb_x0041_"),
    ("<c s='1'><v>46095</v></c>", "2026-03-14"),
    ("<c s='3'><v>46095.5</v></c>", "2026-03-14 12:00:00"),
    ("<c s='2'><v>815</v></c>", "000815"), ("<c s='4'><v>410</v></c>", "410.0"),
    ("<c s='4'><v>0.25</v></c>", "0.25"),
    ("<c s='5'><v>0.07</v></c>", "7%"), ("<c><v>0.30000000000000004</v></c>", "0.3"),
    ("<c><v>1.23456789012E+11</v></c>", "123456789012"), ("<c><v>1.2345E+17</v></c>", "1.2345E+17"),
    ("<c t='b'><v>0</v></c>", "FALSE"), ("<c t='e'><f>1/0</f><v>#DIV/0!</v></c>", "#DIV/0!"),
    ("<c t='str'><f>A1</f><v>x</v></c>", "x"), ("<c t='str'><f>A1</f><v></v></c>", ""), ("", ""),
  ])
  func aCellHasTheTextThatItMeans(cell: String, text: String) throws {
    let rows =
      "<row>\(Self.text("Knees"))</row><row/>\(Self.titles)<row><c><v>1</v></c>\(cell)</row>"
    #expect(try cells(of: workbook(["a": rows])) == [["id", "value"], ["1", text]])
  }

  private static let formats: [(String, String, String)] = [
    ("=46", "1.5", "36:00:00"), ("=79", "1.5", "36:00:00"), ("[mm]:ss", "1.5", "2160:00"),
    ("[$-409][h]:mm", "0.5", "12:00:00"), ("[ss]", "0.5", "43200"), ("=45", "0.0625", "01:30:00"),
    ("h:mm AM/PM", "1.5", "36:00:00"), ("mm:ss.0", "0.5", "12:00:00"),
    ("=81", "46095", "2026-03-14"), ("=71", "46095", "2026-03-14"), ("=68", "0.5", "50%"),
    ("ว/ด/ปปปป", "46095", "2026-03-14"), ("[$-411]ggge", "46095", "2026-03-14"),
    ("mmm", "46095", "2026-03-14"), ("t0.00", "4", "4.00"), ("General", "0.5", "0.5"),
    (#""A"000000"#, "4711", "A004711"), (#"\D\-000000"#, "4711", "D-004711"),
    ("P00", "4711", "P4711"), (#"000000"-x""#, "4711", "004711-x"), (#"0"B""#, "7", "7B"),
    ("000-00-0000", "4711", "000-00-4711"), (#"00\.00"/"00"#, "4711", "00.47/11"),
    (#""C"00.0"#, "71.1", "C71.1"), (#""MR"General"#, "7", "MR7"), (#""A;"@"#, "7", "A;7"),
    (#"[<100]"A"000;[Red]"B"0000"#, "471", "B0471"), (#""A"000;-0"#, "7", "A007"),
    (#"0 "mm""#, "12", "12"), ("$0.00", "5", "5.00"), ("#,##0", "4711", "4711"),
    ("# ##0", "4711", "4711"), ("0.00E+00", "4711", "4711"), ("# ?/?", "0.5", "0.5"),
    (#""CHF" 0.00"#, "12.5", "12.50"),
  ]

  @Test(arguments: formats)
  func aNumberFollowsItsFormat(format: String, number: String, text: String) throws {
    let rows = "\(Self.titles)<row><c s='6'><v>\(number)</v></c></row>"
    #expect(try cells(of: workbook(["a": rows], format: format))[1][0] == text)
  }

  @Test(arguments: ["hidden='1'", "hidden='true'", "ht='0'"])
  func hiddenRowsAreNamedAndRefuseAChange(attribute: String) throws {
    let shown = "\(Self.titles)<row><c><v>1</v></c></row><row \(attribute)/>"
    let file = workbook(["a": "\(shown)<row \(attribute)><c><v>2</v></c></row>"])
    let table = try InputTable(file, wanted: "") { $0.contains("id") }
    #expect(table.map { $0[0] } == ["1", "2"] && table.remarks[0].contains("hides 1 row"))
    var changing = InputTable.Options()
    changing.isForChange = true
    #expect(refusal(of: file, changing).contains("hides 1 row, by a filter"))
    #expect(try cells(of: workbook(["a": shown]), changing).count == 2)
  }

  @Test func daysCanCountFrom1904() throws {
    let rows = "\(Self.titles)<row><c r='B2' s='1'><v>44633</v></c></row>"
    let file = workbook(["a": rows], properties: "<workbookPr date1904='1'/>")
    #expect(try cells(of: file)[1] == ["", "2026-03-14"])
  }

  @Test func mergedCellsGiveTheirValueToEachRow() throws {
    let rows = (1...3).map { "<row><c><v>\($0)</v></c>\($0 == 1 ? Self.text("x") : "")</row>" }
    let merged = "<mergeCells><mergeCell ref='B2:B3'/></mergeCells>"
    let file = workbook(["a": Self.titles + rows.joined()], after: merged)
    #expect(try cells(of: file).map { $0[1] } == ["value", "x", "x", ""])
  }

  @Test func onlyOneVisibleSheetMayHaveTheTitles() throws {
    let first = "\(Self.titles)<row><c><v>1</v></c></row>"
    let second = "\(Self.titles)<row><c><v>2</v></c></row>"
    let notes = "<row>\(Self.text("Read me"))</row>"
    #expect(try cells(of: workbook(["Notes": notes, ".old": second, "a": first]))[1][0] == "1")
    let table = try InputTable(workbook(["Notes": notes, "a": first]), wanted: "") {
      $0.contains("id")
    }
    #expect(table.remarks == ["the sheet 'Notes' lacks the titles, and is not read"])
    let both = workbook(["2025": first, "New Cases": second])
    #expect(refusal(of: both).contains("'2025', 'New Cases'"))
    #expect(try cells(of: both, .init(sheet: "new cases"))[1][0] == "2")
    #expect(refusal(of: both, .init(sheet: "x")).contains("no such sheet"))
  }

  @Test func whatCannotBeReadIsNamed() {
    let formula = workbook(["a": "\(Self.titles)<row><c><f>1+1</f><v/></c></row>"])
    #expect(refusal(of: formula).contains("no stored result"))
    #expect(refusal(of: workbook(["a": "<row>"])).contains("damaged"))
    let deep = String(repeating: "<a>", count: 100_000) + String(repeating: "</a>", count: 100_000)
    #expect(refusal(of: workbook(["a": deep])).contains("overloaded"))
    #expect(refusal(of: workbook(["a": "<c><row/><v>1</v></c>"])) == "no id")
    #expect(refusal(of: Array(formula.dropLast(40))).contains("damaged"))
    #expect(refusal(of: zip(["content.xml": "<a/>"])).contains("no Excel workbook"))
    #expect(refusal(of: [0xD0, 0xCF, 0x11, 0xE0]).contains(".xls"))
    var few = InputTable.Options()
    few.maximumCells = 1
    #expect(refusal(of: formula, few).contains("too many cells"))
  }

  @Test func theStatedSizeRefusesAWorkbookBeforeItIsUnpacked() throws {
    var file = workbook(["a": Self.titles])
    let directory = try #require(file.firstRange(of: [0x50, 0x4B, 1, 2])).lowerBound
    file.replaceSubrange(directory + 24..<directory + 28, with: [0, 0, 0, 0x20])
    #expect(refusal(of: file).contains("256 MiB"))
  }

  @Test func noFlippedByteChangesACell() throws {
    let file = workbook(["a": "\(Self.titles)<row><c><v>1</v></c><c t='s'><v>0</v></c></row>"])
    let right = try cells(of: file)
    for index in stride(from: 4, to: file.count, by: 3) {
      var damaged = file
      damaged[index] ^= 0x10
      #expect([nil, right].contains(try? cells(of: damaged)), "byte \(index)")
    }
  }
}
