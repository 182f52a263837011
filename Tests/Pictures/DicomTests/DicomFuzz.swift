@testable import Dicom

/// The fuzz target "dicom": the parser, and all that daemons compute from a parsed object.
enum DicomFuzz {
  /// Returns whether a parser accepted the input. Traps if a round trip changes it.
  static func accepts(_ file: [UInt8]) -> Bool {
    _ = DicomObject.recognizes(file)
    _ = try? DicomObject(prefix: file).summary
    let planned = try? VolumeFile(DicomObject(prefix: file), index: 0, name: "a", content: 0)
    if let planned, planned.slices.count <= 256 { _ = VolumePlan([planned]) }
    locateFrames(in: file)
    _ = Remainder.apply(file, to: original)
    if (try? HL7Result.read(file))?.isEmpty == false { return true }
    guard let object = try? DicomObject(file, inflatedLimit: 1 << 20) else { return false }
    _ = (object.report(), object.rejectionNote, object.mayShowText, object.dataSet.isAnswer)
    _ = lenient.shifted(date: object.summary.studyDate, of: object.summary)
    _ = (object.damage, object.dataSet.difference(in: object.dataSet.littleEndian()))
    _ = object.dataSet.encoded(transferSyntax: TransferSyntax.explicitLittleEndian)
    guard let result = try? lenient.pseudonymise(file) else { return true }
    let restored = Remainder.apply(result.remainder, to: result.file)
    precondition(restored == file, "the remainder does not restore the original")
    precondition((try? DicomObject(result.file)) != nil, "the pseudonymised file is damaged")
    return true
  }

  /// Traps if the locator reads outside the file.
  private static func locateFrames(in file: [UInt8]) {
    Task(executorPreference: CallingThread.shared) {
      let read: FrameLocator.Read = { Array(file[$0]) }
      _ = try await DicomObject.damage(fileBytes: file.count, read: read)
      guard var locator = try await FrameLocator(fileBytes: file.count, read: read) else { return }
      for frame in [locator.frameCount - 1, 0] {
        _ = try await locator.excerpt(ofFrame: frame, read: read)
      }
    }
  }

  /// Runs a task that never waits to its end, before the task's creation returns.
  private final class CallingThread: TaskExecutor {
    static let shared = CallingThread()

    func enqueue(_ job: consuming ExecutorJob) { job.runSynchronously(on: asUnownedTaskExecutor()) }
  }

  private static let lenient = Pseudonymiser(
    secret: Array(0..<32), allowing: Set(BurnedInRisk.allCases))
  private static let original = slice()

  static var seeds: [[UInt8]] {
    let pictures = frames(name).sorted { $0.key < $1.key }.map { compressed($0, [$1[...]]) }
    return syntaxes.map { slice($0) } + pictures + ["88.22", "88.59"].map(report)
      + [Array(hl7.utf8)]
  }

  private static func report(_ classEnding: String) -> [UInt8] {
    var measured = DataSet([.numericValue: "4"])
    var item = DataSet([.textValue: "No mass"])
    measured.set(.units, items: [DataSet([.codeValue: "mm"])])
    item.set(.measuredValue, items: [measured])
    item.set(.referencedInstances, items: [DataSet([.referencedInstanceUID: "1.2"])])
    var report = DataSet([.classUID: DicomUID.storage + classEnding])
    report.set(.conceptName, items: [DataSet([.codeValue: "113037", .codingScheme: "DCM"])])
    report.set(.content, items: [item])
    return report.file()
  }
}
