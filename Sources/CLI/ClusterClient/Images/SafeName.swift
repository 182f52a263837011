import Cases

/// Makes file names from untrusted metadata.
enum SafeName {
  static let maximumBytes = 96

  /// The last path component with everything except ASCII letters, digits and "._-" replaced by
  /// "_". Does not start with a dot or hyphen, and keeps its extension.
  static func component(_ text: String) -> String {
    let scalars =
      text.unicodeScalars.split { $0 == "/" || $0 == "\\" }.last ?? ""[...].unicodeScalars
    var name = ""
    for scalar in scalars {
      let isKept =
        ("a"..."z").contains(scalar) || ("A"..."Z").contains(scalar)
        || ("0"..."9").contains(scalar) || "._-".unicodeScalars.contains(scalar)
      name.unicodeScalars.append(isKept ? scalar : "_")
    }
    while let first = name.first, first == "." || first == "-" { name.removeFirst() }
    while name.last == "." { name.removeLast() }
    if name.isEmpty { return "file" }
    guard name.utf8.count > maximumBytes else { return name }
    guard let dot = name.lastIndex(of: "."), name.distance(from: dot, to: name.endIndex) <= 12
    else { return String(name.prefix(maximumBytes)) }
    let ending = name[dot...]
    return String(name[..<dot].prefix(maximumBytes - ending.count) + ending)
  }

  /// The file name for a query result: "01-s087-1a2b3c4d5e6f-scan.png" for a similarity of 87,
  /// "01-d003-..." for a distance of codes.
  ///
  /// The id keeps files apart that different sites gave the same name.
  static func result(
    rank: Int, measure: String, _ value: Int, fileID: String, fileName: String
  ) -> String {
    let name = component(fileName)
    return "\(padded(rank, 2))-\(measure)\(padded(value, 3))-\(fileID.prefix(12))-\(name)"
      + (ExportManifest.hasHarmlessEnding(name) ? "" : "_")
  }

  private static func padded(_ number: Int, _ digits: Int) -> String {
    let text = String(number)
    return String(repeating: "0", count: max(0, digits - text.count)) + text
  }
}
