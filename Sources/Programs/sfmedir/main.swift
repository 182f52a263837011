import CommandLineTool
import DaemonSupport

ProcessProtection.begin()
await SFMedIR.start()
