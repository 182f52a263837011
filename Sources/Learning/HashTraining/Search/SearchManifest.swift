import Base
import Similarity
import Tables

/// The pictures on which a search is measured: a folder with a table `manifest.csv`, or with
/// several such folders.
///
/// The table needs only the column `path`. A result counts as good if it has the query's value in
/// the column `class` or, without that column, in `modality`, `plane` and `region`. The column
/// `group` names the patient. If there is a column `split`, its `test` rows are the queries, and
/// its `train` rows have labels. The column `box` marks a finding: x, y, width and height.
package struct SearchManifest: Sendable {
  struct Row: Sendable {
    let path: String
    let set: Int
    let (label, patient): (Int, UInt64)
    let (isQuery, isLabelled): (Bool, Bool)
    let box: RegionQuery.Area?
  }

  package private(set) var sets: [String] = []
  private(set) var rows: [Row] = []
  private var numbers: [[String]: Int] = [:]

  package init(folders: [String]) throws(PictureFolderError) {
    for folder in folders {
      guard Runtime.disk.exists(folder) else { throw .notFound(path: folder) }
      let children = ((try? Runtime.disk.listDirectory(folder)) ?? []).sorted().map {
        "\(folder)/\($0)"
      }
      let found =
        PictureFolder.hasManifest(folder) ? [folder] : children.filter(PictureFolder.hasManifest)
      if found.isEmpty {
        throw .unexpected(path: folder, reason: "has no manifest.csv, nor folders with one")
      }
      for set in found { try read(set) }
    }
  }

  private mutating func number(_ name: String...) -> Int {
    let number = numbers[name] ?? numbers.count
    numbers[name] = number
    return number
  }

  private mutating func read(_ folder: String) throws(PictureFolderError) {
    let lines = try PictureFolder.table(at: folder + "/manifest.csv", titled: ["path"])
    let columns = lines.titles
    for line in lines {
      let fields = Dictionary(zip(columns, line.fields)) { first, _ in first }
      let path = fields["path"] ?? ""
      let split = fields["split"]
      let box = (fields["box"] ?? "").split(separator: " ").compactMap { Int($0) }
      guard line.fields.count == columns.count, !path.pathParts.contains(".."),
        [0, 4].contains(box.count),
        ["train", "test", nil].contains(split), rows.count < PictureFolder.maximumPictures
      else {
        throw .badManifest(line: line.line, reason: "its fields, path, split or box are not valid")
      }
      let name =
        fields["class"]
        ?? ["modality", "plane", "region"].map { fields[$0] ?? "" }.joined(separator: " ")
      let group = fields["group"].flatMap { $0.isEmpty ? nil : $0 } ?? path
      rows.append(
        Row(
          path: "\(folder)/\(path)", set: sets.count, label: number("class", folder, name),
          patient: UInt64(number("group", folder, group)), isQuery: split != "train",
          isLabelled: split == "train",
          box: box.isEmpty
            ? nil : RegionQuery.Area(x: box[0], y: box[1], width: box[2], height: box[3])))
    }
    sets.append(String(folder.pathParts.last ?? "."))
  }
}
