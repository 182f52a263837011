import Foundation

/// The words after `name` in a process's file in /proc, for instance after "VmLck:" in "status".
/// Empty if the file has no such line.
public func processFacts(_ name: String, in file: String, of process: pid_t? = nil) -> [String] {
  let folder = process.map { "\($0)" } ?? "self"
  let text = (try? String(contentsOfFile: "/proc/\(folder)/\(file)", encoding: .utf8)) ?? ""
  guard let line = text.split(separator: "\n").first(where: { $0.hasPrefix(name) }) else {
    return []
  }
  return line.dropFirst(name.count).split(whereSeparator: \.isWhitespace).map(String.init)
}
