extension SpoolQuestion {
  /// The text that binds a sealed key to its use for a gateway's spool (docs/formats/spool.md).
  public static let sealInfo = Array("SFMedIR/spool/1 key".utf8)
}
