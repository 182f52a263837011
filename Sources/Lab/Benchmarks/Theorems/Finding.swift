import Base
import SearchBench
import Terminal

/// What an experiment shows about one theorem of the paper.
struct Finding: Sendable {
  enum Verdict: String, Sendable {
    case holds = "Holds"
    case holdsInPart = "Holds in part"
    case doesNotHold = "Does not hold"
  }

  /// A table with a caption. The titles of columns with the paper's figures start with "paper".
  struct Results: Sendable {
    let caption: String
    let header: [String]
    let rows: [[String]]
  }

  struct Line: Sendable {
    let label: String
    let xs: [Double]
    let ys: [Double]
  }

  struct Panel: Sendable {
    let title: String
    let xLabel: String
    let yLabel: String
    let lines: [Line]
    var isLogarithmic = false
  }

  struct Curves: Sendable {
    let caption: String
    let panels: [Panel]
  }

  struct Picture: Sendable {
    let caption: String
    let png: [UInt8]
  }

  let theorem: Int
  let title: String
  /// The paper's claim, in one sentence.
  let claim: String
  let verdict: Verdict
  /// The rest of the verdict's sentence, after a colon and without the full stop.
  let reason: String
  /// The paragraphs that describe the experiment.
  let method: [String]
  let tables: [Results]
  var curves: Curves?
  var picture: Picture?
  /// The measured numbers, for programs.
  var figures = JSONObject()
  /// A reason why the verdict may be misleading, or nil if there is none.
  var warning: String?

  var sentence: String {
    let remark = warning.map { " (WARNING: \($0))" } ?? ""
    return "\(verdict.rawValue)\(remark): \(reason)."
  }

  /// Returns the finding as its line of `--json`.
  ///
  /// - Parameter picturePath: The file to which the picture was written, if any.
  func json(picturePath: String?) -> JSONObject {
    var line: JSONObject = [
      "theorem": JSONValue(theorem), "title": .string(title), "claim": .string(claim),
      "verdict": .string(sentence), "method": method.json, "tables": .array(tables.map(\.json)),
      "curves": curves?.json ?? .null, "picture": .null, "figures": .object(figures),
    ]
    if let picture, let picturePath {
      line["picture"] = .object(["caption": .string(picture.caption), "path": .string(picturePath)])
    }
    return line
  }

  func show(picturePath: String?, to output: Output) {
    func paragraph(_ text: String, _ style: Output.Style = .plain) {
      for line in Self.wrapped(text) { output.print(output.styled(line, style)) }
      output.print()
    }
    output.emit(BenchContext.added(to: json(picturePath: picturePath)))
    paragraph("Theorem \(theorem): \(title)", .bold)
    paragraph("The paper: \(claim)")
    paragraph(sentence, verdict == .holds ? .green : verdict == .holdsInPart ? .yellow : .red)
    for text in method { paragraph(text, .dim) }
    for results in tables {
      paragraph(results.caption)
      output.print(results.table)
      output.print()
    }
    if let picture, let picturePath { paragraph("\(printable(picturePath)): \(picture.caption)") }
  }

  /// Breaks a paragraph at spaces into lines of at most 80 columns.
  private static func wrapped(_ text: String) -> [String] {
    text.split(separator: " ").reduce(into: []) { lines, word in
      if let last = lines.last, last.count + word.count < 80 {
        lines[lines.count - 1] += " " + word
      } else {
        lines.append(String(word))
      }
    }
  }
}

extension Finding.Results {
  /// The results as a table for the terminal, with columns of numbers aligned to the right.
  fileprivate var table: Table {
    var table = Table(
      header.enumerated().map { index, title in
        .init(title, rows.contains { $0[index].first?.isLetter == true } ? .left : .right)
      })
    for row in rows { table.add(row) }
    return table
  }

  fileprivate var json: JSONValue {
    .object(["caption": .string(caption), "header": header.json, "rows": .array(rows.map(\.json))])
  }
}

extension Finding.Curves {
  fileprivate var json: JSONValue {
    .object(["caption": .string(caption), "panels": .array(panels.map(\.json))])
  }
}

extension Finding.Panel {
  fileprivate var json: JSONValue {
    var points = JSONObject()
    for line in lines {
      points[line.label] = .array([line.xs, line.ys].map { .array($0.map(JSONValue.number)) })
    }
    return .object([
      "title": .string(title), "x_label": .string(xLabel), "y_label": .string(yLabel),
      "lines": .object(points), "log_y": .bool(isLogarithmic),
    ])
  }
}

extension [String] {
  fileprivate var json: JSONValue { .array(map(JSONValue.string)) }
}
