- id: observed
  query: /*[@role = 'observation']/What/Param[@name = 'TrigID']
- id: well-located
  query: /*[@role = 'observation'][What/Param/@name = 'TrigID']//Error2Radius[. > 0 and . < 0.1]
