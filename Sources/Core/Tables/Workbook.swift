import Base
import CArchive
import XML

/// The sheets of an Excel workbook (ECMA-376), with each cell as a text.
///
/// libarchive and Expat parse the file. Debian 12's only library for whole workbooks, Orcus 0.17,
/// drops the inline texts that openpyxl writes.
struct Workbook {
  struct Sheet {
    let name: String
    let rows: [InputTable.Row]
    /// The rows with a formula whose result the workbook lacks.
    let uncalculatedLines: [Int]
    /// The rows that a filter or a person has hidden.
    let hiddenLines: Set<Int>
  }

  /// The chosen sheet, or else all visible ones.
  private(set) var sheets: [Sheet] = []

  /// The limit for the unpacked XML of a workbook. It is lower if few cells are allowed.
  private static let maximumBytes = 256 << 20
  /// The start of Excel's format before 2007, and of each encrypted workbook.
  private static let compoundFile: [UInt8] = [0xD0, 0xCF, 0x11, 0xE0]
  private static let damaged = TableError(
    line: 1, "the workbook is damaged or overloaded; save its table as CSV")

  static func isWorkbook(_ file: [UInt8]) -> Bool {
    file.starts(with: [0x50, 0x4B, 3, 4]) || file.starts(with: compoundFile)
  }

  init(_ file: [UInt8], _ options: InputTable.Options) throws(TableError) {
    guard !file.starts(with: Self.compoundFile) else {
      throw TableError(
        line: 1,
        "the workbook has a password, or the old format .xls; save it as .xlsx without a password")
    }
    let maximumBytes = min(Self.maximumBytes, max(1 << 20, options.maximumCells << 7))
    let parts = try Self.parts(of: file, maximumBytes: maximumBytes)
    guard parts["xl/workbook.xml"] != nil else {
      throw TableError(line: 1, "this ZIP file is no Excel workbook; save it as .xlsx or as CSV")
    }
    func visit<Visitor: XMLVisitor>(_ path: String, _ visitor: Visitor, elements: Int = 1 << 20)
      throws(TableError) -> Visitor
    {
      let isRead = parts[path.lowercased()].map { visitor.visit($0, maximumElements: elements) }
      guard isRead ?? path.isEmpty else { throw Self.damaged }
      return visitor
    }
    let index = try visit("xl/_rels/workbook.xml.rels", visit("xl/workbook.xml", WorkbookIndex()))
    let elements = max(1 << 20, 4 * options.maximumCells)
    let texts = try visit(index.path(ofKind: "sharedStrings"), SharedTexts(), elements: elements)
      .texts
    let formats = try visit(index.path(ofKind: "styles"), CellStyles()).formats
    let chosen = index.sheets.filter { sheet in
      options.sheet.map { InputTable.title($0) == InputTable.title(sheet.name) } ?? sheet.isVisible
    }
    guard !chosen.isEmpty else {
      let names = index.sheets.prefix(20).map { "'\($0.name)'" }.joined(separator: ", ")
      throw TableError(line: 1, "the workbook has no such sheet; it has \(names)")
    }
    var room = SheetCells.Room(cells: options.maximumCells, bytes: maximumBytes)
    var read: Set<String> = []
    for sheet in chosen {
      guard let path = index.paths[sheet.id]?.lowercased(), parts[path] != nil,
        read.insert(path).inserted
      else { throw Self.damaged }
      guard Self.valueCount(in: parts[path] ?? []) <= room.cells else {
        throw TableError(
          line: 1, "the workbook has too many cells, more than \(options.maximumCells); split it")
      }
      let cells = SheetCells(texts: texts, formats: formats, from1904: index.from1904, room: room)
      if let problem = try visit(path, cells, elements: .max).problem { throw problem }
      room = cells.room
      sheets.append(
        Sheet(
          name: sheet.name, rows: cells.rows, uncalculatedLines: cells.uncalculatedLines,
          hiddenLines: cells.hiddenLines))
    }
  }

  /// Counts the values in a sheet's XML without parsing it, so that most refusals are cheap.
  private static func valueCount(in xml: [UInt8]) -> Int {
    // The last bytes, as they end "1</v>" or "</t></is>".
    var recent: UInt64 = 0
    var count = 0
    for byte in xml {
      recent = recent << 8 | UInt64(byte)
      if recent & 0xFFFF_FFFF == 0x3C2F_763E, recent >> 32 & 0xFF != 0x3E { count += 1 }
      if recent == 0x2F74_3E3C_2F69_733E { count += 1 }
    }
    return count
  }

  /// Unpacks the XML files by their paths in lower case.
  private static func parts(of file: [UInt8], maximumBytes: Int) throws(TableError) -> [String:
    [UInt8]]
  {
    let archive = archive_read_new()
    defer { archive_read_free(archive) }
    archive_read_support_format_zip_seekable(archive)
    return try file.withUnsafeBytes { bytes -> Result<[String: [UInt8]], TableError> in
      guard archive_read_open_memory(archive, bytes.baseAddress, bytes.count) == ARCHIVE_OK else {
        return .failure(damaged)
      }
      var parts: [String: [UInt8]] = [:]
      var room = maximumBytes
      var entry: OpaquePointer?
      while case let status = archive_read_next_header(archive, &entry), status != ARCHIVE_EOF {
        guard status >= ARCHIVE_WARN else { return .failure(damaged) }
        let path = archive_entry_pathname(entry).map { String(cString: $0).lowercased() } ?? ""
        guard path.hasPrefix("xl/"), path.hasSuffix(".xml") || path.hasSuffix(".rels"),
          !path.hasPrefix("xl/pivot")
        else { continue }
        let size = Int(archive_entry_size(entry))
        guard (0...room).contains(size) else {
          let rule =
            "a workbook may unpack to \(maximumBytes >> 20) MiB; split it, or save it as CSV"
          return .failure(TableError(line: 1, rule))
        }
        room -= size
        // The further byte makes libarchive reach the end, where it compares the checksum.
        var part = [UInt8](repeating: 0, count: size + 1)
        guard archive_read_data(archive, &part, part.count) == size else {
          return .failure(damaged)
        }
        part.removeLast()
        parts[path] = part
      }
      return .success(parts)
    }.get()
  }
}

/// The list of a workbook's sheets, and the paths of its parts.
private final class WorkbookIndex: XMLVisitor {
  private(set) var sheets: [(name: String, id: String, isVisible: Bool)] = []
  /// The paths of the parts, by their ids.
  private(set) var paths: [String: String] = [:]
  private(set) var from1904 = false
  private var idsByKind: [Substring: String] = [:]

  func path(ofKind kind: Substring) -> String { idsByKind[kind].flatMap { paths[$0] } ?? "" }

  func begin(_ name: String, _ attributes: XMLAttributes) {
    switch name {
    case "workbookPr": from1904 = from1904 || ["1", "true"].contains(attributes["date1904"])
    case "sheet":
      let isVisible = (attributes["state"] ?? "visible") == "visible"
      sheets.append((attributes["name"] ?? "", attributes["id"] ?? "", isVisible))
    case "Relationship":
      guard let id = attributes["Id"], let target = attributes["Target"] else { return }
      paths[id] = target.hasPrefix("/") ? String(target.dropFirst()) : "xl/\(target)"
      idsByKind[attributes["Type"]?.split(separator: "/").last ?? ""] = id
    default: break
    }
  }

  func end(_ name: String, text: String) {}
}

/// The texts to which cells refer by their numbers.
private final class SharedTexts: XMLVisitor {
  private(set) var texts: [String] = []
  private var runs = TextRuns()

  func begin(_ name: String, _ attributes: XMLAttributes) { runs.begin(name) }

  func end(_ name: String, text: String) {
    runs.end(name, text: text)
    if name == "si" { texts.append(runs.take()) }
  }
}

/// The format of the numbers in each style of cells.
private final class CellStyles: XMLVisitor {
  private(set) var formats: [NumberFormat] = []
  private var own: [Int: NumberFormat] = [:]
  private var section = ""

  func begin(_ name: String, _ attributes: XMLAttributes) {
    let number = attributes["numFmtId"].flatMap { Int($0) } ?? 0
    switch name {
    case "numFmts", "cellXfs": section = name
    case "numFmt" where section == "numFmts":
      own[number] = NumberFormat(code: attributes["formatCode"] ?? "")
    case "xf" where section == "cellXfs":
      formats.append(own[number] ?? NumberFormat(builtIn: number))
    default: break
    }
  }

  func end(_ name: String, text: String) { if name == section { section = "" } }
}
