import Base
import HashTraining
import Terminal

/// Shows the current epoch: on a terminal as an updating line, elsewhere as one line per epoch.
final class TrainingLine {
  private let output: Output
  private let line: ProgressLine
  private var lastLeft = ""
  private var began: (at: Instant, done: Double)?
  private let clock = Runtime.clock

  init(_ output: Output) {
    self.output = output
    line = ProgressLine(output, messageInterval: nil)
  }

  static func text(_ report: EpochReport) -> String {
    let width = "\(report.epochs)".count
    let epoch =
      String(repeating: " ", count: max(0, width - "\(report.epoch)".count)) + "\(report.epoch)"
    var text = "\(report.stage) \(epoch)/\(report.epochs)"
    text += "  loss \(Units.fixed(report.loss, digits: 4))"
    text += "  ori \(Units.fixed(report.original, digits: 4))"
    if report.adversarial != 0 { text += "  adl \(Units.fixed(report.adversarial, digits: 4))" }
    text += "  quant \(Units.fixed(report.quantization, digits: 3))"
    text += "  bit \(Units.fixed(report.balance, digits: 3))"
    text += "  \(Units.fixed(report.imagesPerSecond, digits: 0)) pictures/s"
    return text
  }

  /// Updates the progress line. `done` is the completed fraction of the run.
  func show(_ report: EpochReport, done: Double) {
    let now = clock.now
    if began == nil { began = (now, done) }
    lastLeft = left(done, now: now)
    line.show(Self.text(report) + lastLeft)
  }

  /// The estimated time until the end of the whole run.
  private func left(_ done: Double, now: Instant) -> String {
    guard let began, done > began.done else { return "" }
    let seconds: Double = began.at.duration(to: now) / Duration.seconds(1)
    let pace = seconds / (done - began.done)
    return "  " + Units.duration(seconds: (1 - done) * pace) + " left"
  }

  func done(_ report: EpochReport) {
    end()
    output.remark(Self.text(report) + "  \(Units.duration(seconds: report.seconds))" + lastLeft)
    output.emit([
      "type": "epoch", "stage": .string(report.stage), "epoch": JSONValue(report.epoch),
      "epochs": JSONValue(report.epochs), "client": JSONValue(report.client),
      "loss": .number(report.loss), "l_ori": .number(report.original),
      "l_adl": .number(report.adversarial), "l_quant": .number(report.quantization),
      "l_bit": .number(report.balance), "rate": .number(report.rate),
      "gradient_norm": .number(report.gradientNorm),
      "pictures_per_s": JSONValue(report.imagesPerSecond), "seconds": JSONValue(report.seconds),
    ])
  }

  func end() { line.end() }
}
