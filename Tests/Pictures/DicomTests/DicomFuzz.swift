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
    if HL7Fuzz.accepts(file) { return true }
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
      + HL7Fuzz.seeds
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

/// The part of the target "dicom" that reads HL7.
enum HL7Fuzz {
  /// Returns whether the input is a file with a usable message. Traps if an acknowledgement could
  /// break its frame.
  static func accepts(_ file: [UInt8]) -> Bool {
    let answers: [HL7Header.Answer] = [.accepted, .unavailable("a|b^c")]
    for answer in answers {
      let bytes = HL7Header(file).acknowledgement(answer, controlID: "1", unixSeconds: 0) ?? []
      precondition(!bytes.contains(0x0B) && !bytes.contains(0x1C), "the answer has a frame's byte")
    }
    guard HL7Message.areIn(file) else { return false }
    _ = HL7Message(file).orderingKeys
    return (try? HL7Message.all(in: file))?.contains { message in
      if case .malformed = message.content { false } else { true }
    } == true
  }

  static let seeds: [[UInt8]] = [
    hl7,
    #"""
    MSH|^~\&|||||20260302120000.5+0100||ADT^A40|1|P|2.5|||AL|NE||8859/1
    EVN|A40|20260302
    PID|||7^^^H^MR~8^^^^SS||Albers&&Albers^Anna^^^Dr^^L~Lind^Anna^^^^^M||""|F
    MRG|9^^^H
    """#,
    #"""
    MSH|^~\&|||||20260302||MDM^T10|1|P|2.5
    TXA|1|DI||20260302||||||||2|1||A1||AU
    OBX|1|FT|H^HISTORY||<p>a &lt; b<br><table><tr><td>c<td><s>d</s></table><!-- e -->
    OBX|2|FT|R||{\rtf1\ansi{\fonttbl{\f0\fcharset204 A;}}\f0\'e4\u228?\trowd a\cell\row\bin1 x}
    OBX|3|CE|F^Finding|1|J93^Pneumothorax^I10
    OBX|4|CE|C^Certainty|1|N
    OBX|5|ED|R||^AP^PDF^Base64^JVBERg==
    """#,
  ].map { Array($0.utf8) }
}
